import { StreamableFile, type ExecutionContext } from '@nestjs/common';
import { Stream } from 'node:stream';
import { isObservable, lastValueFrom } from 'rxjs';
import { keyResolver, readsRequest, type MethodInfo } from '../core/keys/index.js';
import { parseTemplate } from '../core/keys/template.js';
import { isObject, optionError, requireOptions, rules, show } from '../core/options/index.js';
import { BodyProbe } from '../nest/decorators/body-probe.js';
import { decoratedMethod, refuseBareUse } from '../nest/decorators/check-use.js';
import { injectService, keepIdentity } from '../nest/decorators/distributed-lock.decorator.js';
import { methodInfo } from '../nest/decorators/lock-key.decorator.js';
import { locksOf } from '../nest/metadata/lock.metadata.js';
import type { Method } from '../nest/decorators/locked-method.js';
import { bindInterceptor, requireScope } from '../nest/interceptors/interceptor-binding.js';
import { LockScope } from '../nest/interceptors/lock.scope.js';
import { RuntimeRef } from '../nest/runtime-ref.js';
import { payloadOf, readHeaderKey, targetOf, type HeaderKey } from './header.key.js';
import { isInsideAnyHandler, isInsideHandler, runRequest } from './http.request.js';
import { checkCallOptions, type IdempotencyOptions } from './idempotency.options.js';
import { IdempotencyRuntimeRef } from './idempotency.runtime.js';
import { execute } from './outcome.js';

export interface IdempotentOptions extends Omit<IdempotencyOptions, 'fingerprint' | 'signal'> {
  /**
   * A function of the method's arguments that returns what a repeated call must have in common with the first. For a
   * `header()` key it replaces the default, the request's body and uploads; the URL is always compared.
   */
  readonly fingerprint?: (...args: never[]) => unknown;
}

/** One use of `@Idempotent()`. */
export interface IdempotentMethod {
  readonly key: unknown;
  readonly options: IdempotentOptions;
  readonly place: string;
}

/** Returns the key and the fingerprint of a call, or `undefined` if it runs without a record. */
type Identify = (
  self: unknown,
  args: never[],
  request: ExecutionContext | undefined,
) => Promise<{ readonly key: string; readonly fingerprint: unknown } | undefined>;

const METADATA = Symbol.for('nestjs-distributed-lock:idempotent');
const IMPORT_THE_MODULE =
  'In a test, add `imports: [IdempotencyModule.forRoot({ records: memoryRecords() })]` to createTestingModule(); ' +
  "memoryRecords is in 'nestjs-distributed-lock/memory'. In an application, import IdempotencyModule.forRoot({ records })";
/** The property under which Nest injects the {@link IdempotencyRuntimeRef}. Nest prints its description if the provider is missing. */
export const IDEMPOTENCY_RUNTIME = Symbol.for(`IdempotencyModule is missing. ${IMPORT_THE_MODULE}`);

export const idempotentMethodOf = (method: object): IdempotentMethod | undefined =>
  Reflect.getMetadata(METADATA, method) as IdempotentMethod | undefined;

/** Like {@link idempotentMethodOf}, but also finds a use below a decorator that replaces the function without copying its metadata. */
export function idempotentMethodIn(prototype: object | null, name: string): IdempotentMethod | undefined {
  if (prototype === null) return undefined;
  if (!Object.hasOwn(prototype, name)) return idempotentMethodIn(Reflect.getPrototypeOf(prototype), name);
  return Reflect.getOwnMetadata(METADATA, prototype, name) as IdempotentMethod | undefined;
}

export const isHeaderKey = (key: unknown): key is HeaderKey => isObject(key) && 'header' in key;

/**
 * Runs the method once per key. Concurrent calls wait for the first one. A route handler replays the response that was sent.
 * Any other method replays its result, which must be plain data unless `serialize` and `deserialize` are set.
 *
 * Place it above `@DistributedLock()` and `@Transactional()`. Calls fail with the errors of `IdempotencyService.run()`.
 *
 * @param key a template (`'pay:<callback.id>'`) or a function, as for `@DistributedLock`, or {@link header} for a key that the client sends
 * @throws LockKeyError, LockOptionsError when the class is defined or the application starts, for an unsupported use
 */
export function Idempotent(
  key: string | HeaderKey | ((...args: never[]) => string),
  options: IdempotentOptions = {},
): MethodDecorator {
  refuseBareUse("@Idempotent('pay:<callback.id>')", key);
  return (target, name, descriptor) => {
    const use = `@Idempotent(${typeof key === 'string' ? show(key) : '…'})`;
    const method = decoratedMethod(use, target, name, descriptor);
    const place = `${use} on ${target.constructor.name}.${String(name)}`;
    const idempotent = { key, options, place };
    checkUse(idempotent, method);
    refuseStreams(target, name, method, place);
    const info = methodInfo(target, name, method, place);
    if (typeof key === 'string') refuseUnscopedHeader(key, info);

    const identify = isHeaderKey(key) ? byHeader(key, idempotent) : byArguments(keyResolver(key, info), idempotent);
    const wrapped = keepIdentity(wrap(method, idempotent, identify, BodyProbe.take(target, name)), method);
    Reflect.defineMetadata(METADATA, idempotent, wrapped);
    Reflect.defineMetadata(METADATA, idempotent, target, name);
    (descriptor as PropertyDescriptor).value = wrapped;
    injectService(target, IdempotencyRuntimeRef, IDEMPOTENCY_RUNTIME);
    if (readsRequest(key, info)) requireScope(target, name, place);
    bindInterceptor(target, name, descriptor);
  };
}

function wrap(method: Method, idempotent: IdempotentMethod, identify: Identify, probe: BodyProbe | undefined): Method {
  const { options, place } = idempotent;
  return async function (...args) {
    const ref = runtimeRefOf(this, place);
    const runtime = ref.current ?? (await ref.started(place));
    const scope = LockScope.current();
    // Nest calls a handler even if an interceptor responded while its pipes ran. That run could not be replayed.
    if (
      scope?.ended &&
      scope.routeHandler &&
      idempotentMethodOf(scope.routeHandler) === idempotent &&
      !isInsideAnyHandler()
    )
      throw scope.reason;
    const request = requestFor(idempotent, scope);
    const identity = await identify(this, args, request);
    if (identity === undefined) return method.apply(this, args);

    const body = async (): Promise<unknown> => {
      const result: unknown = await method.apply(this, args);
      // An Observable has its effect on subscription, which must happen under the lease.
      return isObservable(result) ? lastValueFrom(result, { defaultValue: undefined }) : result;
    };
    const { key, fingerprint } = identity;
    const call = { key, options: { ...options, fingerprint }, place, execute: () => execute(body, probe) };
    return scope && request ? runRequest(runtime, call, scope, request.getArgByIndex(1)) : runtime.run(call);
  };
}

function runtimeRefOf(self: unknown, place: string): IdempotencyRuntimeRef {
  const ref = (self as { [IDEMPOTENCY_RUNTIME]?: unknown } | undefined)?.[IDEMPOTENCY_RUNTIME];
  if (RuntimeRef.isReal(ref)) return ref as IdempotencyRuntimeRef;
  throw optionError(
    place,
    ref === undefined
      ? 'Nest has not created this object. Get it by injection instead of by `new`'
      : `IdempotencyModule is missing, and useMocker() has replaced it with a mock that cannot run the method. ${IMPORT_THE_MODULE}`,
  );
}

/** Returns the execution context if Nest calls the method as the handler of an HTTP request. */
function requestFor(idempotent: IdempotentMethod, scope: LockScope | undefined): ExecutionContext | undefined {
  const { context, routeHandler } = scope ?? {};
  if (context === undefined || routeHandler === undefined || idempotentMethodOf(routeHandler) !== idempotent)
    return undefined;
  return isInsideHandler(context.getArgByIndex(1)) ? undefined : context;
}

function byArguments(keysOf: ReturnType<typeof keyResolver>, { options, place }: IdempotentMethod): Identify {
  return async (self, args) => {
    const [key, ...others] = keysOf({ self, args, request: () => LockScope.current()?.request() });
    if (key === undefined || others.length > 0)
      throw optionError(place, 'the call has several keys. Combine them into one string');
    return { key, fingerprint: await options.fingerprint?.apply(self, args) };
  };
}

function byHeader(headerKey: HeaderKey, { options: { fingerprint }, place }: IdempotentMethod): Identify {
  return async (self, args, request) => {
    if (request === undefined) {
      throw optionError(
        place,
        'a header() key identifies a request to this route, but other code called the method. Move the shared logic to a service',
      );
    }
    const key = await readHeaderKey(headerKey, request);
    if (key === undefined) return undefined;
    const payload = await (fingerprint ? fingerprint.apply(self, args) : payloadOf(request, place));
    return { key, fingerprint: [targetOf(request), payload] };
  };
}

function checkUse({ key, options, place }: IdempotentMethod, method: Method): void {
  const { fingerprint, ...rest } = requireOptions(options, place, "{ retain: '24h' }") as IdempotentOptions;
  rules.optional(rules.func("a function of the method's arguments"))(fingerprint, 'fingerprint', place);
  checkCallOptions(rest, place);
  if (idempotentMethodOf(method))
    throw optionError(place, 'the method has this decorator twice. Move one to a service method');
  if (typeof key === 'string' && !/<[^<>]+>/.test(key) && method.length > 0) {
    throw optionError(
      place,
      'the key has no <…>, so all calls would get the first result. Name the argument that identifies a call, or use a key function',
    );
  }
}

/** Clients choose their headers, so a key made only of headers lets one client receive the response of another. */
function refuseUnscopedHeader(template: string, info: MethodInfo): void {
  const { place } = info;
  const { placeholders } = parseTemplate(template, place);
  const last = placeholders.at(-1);
  if (last === undefined || !placeholders.every(({ text }) => /^ctx\.(raw\.)?headers\./.test(text))) return;
  if (!readsRequest(template, info)) return;
  throw optionError(
    place,
    'the key consists only of request headers, so one client could receive the response of another. ' +
      `Use header(${show(last.path.at(-1))}, { scope: (request) => request.user.id }), or add a scope such as <ctx.user.id> to the template`,
  );
}

function refuseStreams(target: object, name: string | symbol, method: Method, place: string): void {
  const declared = Reflect.getMetadata('design:returntype', target, name) as
    { readonly prototype?: unknown } | undefined;
  const prototype = declared?.prototype;
  const isStream = isObservable(prototype) || prototype instanceof Stream || declared === StreamableFile;
  const isGenerator = Object.prototype.toString.call(method).includes('Generator');
  if (!isStream && !isGenerator && locksOf(method).every(({ shape }) => shape === 'promise')) return;
  throw optionError(
    place,
    'the method returns a stream, which cannot be stored for a repeated call. Return a promise of data',
  );
}
