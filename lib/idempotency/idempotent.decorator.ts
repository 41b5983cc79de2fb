import { BadRequestException, UseInterceptors, type ExecutionContext } from '@nestjs/common';
import { isObservable, lastValueFrom } from 'rxjs';
import { keyResolver } from '../core/keys/index.js';
import { optionError, requireOptions, show } from '../core/options/index.js';
import { decoratedMethod, refuseBareUse } from '../nest/decorators/check-use.js';
import { injectService, keepIdentity } from '../nest/decorators/distributed-lock.decorator.js';
import { namedParameters } from '../nest/decorators/lock-key.decorator.js';
import type { Method } from '../nest/decorators/locked-method.js';
import { LockInterceptor } from '../nest/interceptors/lock.interceptor.js';
import { LockScope } from '../nest/interceptors/lock.scope.js';
import { HeaderKey } from './header.key.js';
import { httpTransport } from './http.transport.js';
import { checkCallOptions, type IdempotencyOptions } from './idempotency.options.js';
import { IdempotencyService } from './idempotency.service.js';
import { markTemplate } from './idempotency.templates.js';

export interface IdempotentOptions extends Omit<IdempotencyOptions, 'fingerprint' | 'signal'> {
  /** What a repeated call must have in common with the first one. Default for a header's key: the method, the URL and the body of the request. */
  readonly fingerprint?: (...args: never[]) => unknown;
}

const SERVICE = Symbol.for('IdempotencyService of nestjs-distributed-lock: import IdempotencyModule.forRoot()');

/**
 * Runs the method once for each key: further calls get the result of the first one. Calls that come while that runs wait for it.
 *
 * @param key a template (`'pay:<callback.id>'`) or a function, as for `@DistributedLock`, or {@link header} for a key that the client sends
 * @throws LockKeyError, LockOptionsError when the class is defined, for whatever can be known then
 */
export function Idempotent(
  key: string | HeaderKey | ((...args: never[]) => string),
  options: IdempotentOptions = {},
): MethodDecorator {
  refuseBareUse("@Idempotent('pay:<callback.id>')", key);
  return (target, name, descriptor) => {
    const use = `@Idempotent(${typeof key === 'string' ? show(key) : '…'})`;
    const method = decoratedMethod(use, target, name, descriptor);
    const type = target.constructor.name;
    const place = `${use} on ${type}.${String(name)}`;
    refuseStreams(target, name, method, place);
    const keysOf =
      key instanceof HeaderKey ? undefined : keyResolver(key, { method, named: namedParameters(target, name), place });
    if (typeof key === 'string' && !/<.+>/.test(key) && method.length > 0) {
      throw optionError(
        place,
        'the key has no <…>, so all calls would get the result of the first, whatever their arguments. Name what tells them apart; ' +
          'or write a function, if that is what you want',
      );
    }
    const { fingerprint, ...rest } = requireOptions(options, place, "{ retain: '24h' }") as IdempotentOptions;
    checkCallOptions(rest, place);
    const wrapped: Method = async function (...args) {
      const service = (this as { [SERVICE]?: IdempotencyService })[SERVICE];
      if (service === undefined)
        throw optionError(place, 'Nest has not created this object. Get it by injection instead of by `new`');
      const context = LockScope.current()?.context;
      const body = async (): Promise<unknown> => {
        const result: unknown = await method.apply(this, args);
        // Nest would subscribe to it after the run.
        return isObservable(result) ? lastValueFrom(result, { defaultValue: undefined }) : result;
      };
      let found: string | undefined;
      let payload: unknown = await fingerprint?.apply(this, args);
      if (key instanceof HeaderKey) {
        const request = requestOf(context, place);
        // Controllers that inherit the method do not share keys.
        found = await key.read(request, `${(this as object).constructor.name}.${String(name)}`);
        if (found === undefined) {
          if (key.required) throw new BadRequestException(`The header ${key.name} is required`);
          return body();
        }
        payload ??= [request.method, request.originalUrl ?? request.url, request.body ?? null, ...filesOf(request)];
      } else {
        [found] = keysOf?.({ self: this, args, request: () => LockScope.current()?.request() }) ?? [];
      }
      const given = payload === undefined ? rest : { ...rest, fingerprint: payload };
      // A service has no part in the response of the request that it is called in.
      const transport = isHandler(context, this as object, name)
        ? httpTransport(context, service.replayHeaders)
        : undefined;
      return service.runFor(found ?? '', given, body, { place, transport });
    };
    (descriptor as PropertyDescriptor).value = keepIdentity(wrapped, method);
    if (typeof key === 'string') markTemplate(wrapped, key);
    injectService(target, IdempotencyService, SERVICE);
    LockScope.askFor();
    UseInterceptors(LockInterceptor)(target, name, descriptor);
  };
}

/** Whether the request is for this method. Tracing packages replace it with a function of the same name. */
function isHandler(context: ExecutionContext | undefined, self: object, name: string | symbol): boolean {
  const handler = context?.getHandler();
  if (handler === undefined || handler === (self as Readonly<Record<string | symbol, unknown>>)[name])
    return handler !== undefined;
  return handler.name === String(name) && context?.getClass() === self.constructor;
}

/** A stream can be read once, and not be stored. */
function refuseStreams(target: object, name: string | symbol, method: Method, place: string): void {
  const declared = Reflect.getMetadata('design:returntype', target, name) as
    { readonly name?: string; readonly prototype?: { subscribe?: unknown; pipe?: unknown } } | undefined;
  const { subscribe, pipe } = declared?.prototype ?? {};
  const isStream = subscribe ?? pipe ?? (declared?.name === 'StreamableFile' || undefined);
  if (isStream === undefined && !Object.prototype.toString.call(method).includes('Generator')) return;
  throw optionError(
    place,
    'the method returns a stream, which cannot be stored for a repeated call. Return a promise of data',
  );
}

/** What is read of a request of Express or Fastify. */
export interface HttpRequest {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly method: string;
  readonly url: string;
  readonly originalUrl?: string;
  readonly body?: unknown;
  /** Of multer, in one of several forms. */
  readonly file?: unknown;
  readonly files?: unknown;
}

/** What was uploaded. Where it was stored differs from request to request. */
function filesOf({ file, files }: HttpRequest): unknown[] {
  return [file, ...Object.values(Object(files) as Readonly<Record<string, unknown>>).flat()].flatMap(
    (each: unknown) => {
      if (typeof each !== 'object' || each === null) return [];
      const { fieldname, originalname, size, buffer } = each as Readonly<Record<string, unknown>>;
      return [[fieldname, originalname, size, buffer]];
    },
  );
}

function requestOf(context: ExecutionContext | undefined, place: string): HttpRequest {
  if (context?.getType() === 'http') return context.switchToHttp().getRequest<HttpRequest>();
  throw optionError(place, 'a key from a header needs an HTTP request. Put the decorator on a method of a controller');
}
