import { StreamableFile } from '@nestjs/common';
import { Stream } from 'node:stream';
import { isObservable } from 'rxjs';
import { readsRequest, unreadParameters, type MethodInfo } from '../core/keys/index.js';
import { isObject, optionError, requireOptions, rules } from '../core/options/index.js';
import { BodyProbe } from '../nest/decorators/body-probe.js';
import { methodInfo } from '../nest/decorators/method-info.js';
import { bindInterceptor, requireRequest } from '../nest/interceptors/interceptor-binding.js';
import { addRecordLease, locksOf } from '../nest/lock-metadata.js';
import { decoratedMethod, refuseBareUse, replaceMethod, type Method } from '../nest/method-decorator.js';
import { describeRoute } from '../nest/open-api.js';
import { injectRuntimeRef } from '../nest/runtime-ref.js';
import { show, showKey } from '../utils/show.js';
import { coverController, isWriteMethod, optOut } from './http/write-routes.js';
import { checkCallOptions, type IdempotencyOptions, type IdempotencyOutcome } from './idempotency-options.js';
import { idempotentMethodOf, markIdempotent, wrap } from './idempotent-method.js';
import type { HeaderKey } from './identity/header-key.js';
import { incomingReader } from './identity/incoming.js';
import { byArguments, byHeader, type Identify } from './identity/key-strategies.js';
import type { KeyFunction } from './identity/operation.js';
import type { HttpRequest } from './identity/request-content.js';
import { SCOPE_RULE, type IdempotencyScope } from './identity/scope.js';
import { IDEMPOTENCY_RUNTIME, IdempotencyRuntimeRef } from './records/idempotency-runtime.js';

export interface IdempotentOptions extends Omit<IdempotencyOptions, 'fingerprint' | 'signal'> {
  /**
   * The name of the operation, which keeps its records apart from those of other methods. A key function requires it,
   * and a new name starts without records. It can contain properties, as in `'sync:<this.region>'`. Default: the
   * template, without the names of its arguments.
   */
  readonly name?: string;
  /**
   * Whether other methods or instances may have the same name, so that only one of them runs for a key. All of them
   * must set it.
   * @default false
   */
  readonly shared?: boolean;
  /**
   * Who may receive the result of a handler: the callers for whom this function of `<ctx>` returns the same ID, or with
   * `'global'` everybody who has the key. Others receive 422. A scope, key or fingerprint function that throws gives a
   * route status 500, so check its input in a guard or a pipe. Default: the `scope` of the module, except on a message
   * handler.
   */
  readonly scope?: IdempotencyScope | 'global';
  /**
   * A function of the method's arguments that returns what a repeat must have in common with the first call, or `null`
   * for nothing. A service method needs it if its template leaves out a parameter. On a handler, it replaces the
   * comparison of the request's content, unless it returns `undefined`.
   *
   * Return plain data, as for {@link IdempotencyOptions.fingerprint}: convert a DTO with `{ ...dto }`, or with
   * `instanceToPlain(dto)` if it is nested.
   */
  readonly fingerprint?: (...args: never[]) => unknown;
  /**
   * Declares that the key is the ID of a provider's event. The route then has no caller, compares no content, and
   * records only successes. A `scope`, `fingerprint` or `storeIf` on the decorator still applies, but those of the
   * module do not. Verify the signature in a guard.
   * @default false
   */
  readonly webhook?: boolean;
}

/**
 * Makes a `void` method a compile error: its callers would not await it, so a conflict would be an unhandled rejection.
 * Unlike a constraint, this overload leaves the decorator a `MethodDecorator`, for `applyDecorators()`.
 */
type RefusesVoid = <M extends (...args: never[]) => unknown>(
  target: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<M>,
) => unknown extends ReturnType<M>
  ? undefined
  : // eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- matches a void method
    void extends ReturnType<M>
    ? { error: 'an idempotent method is asynchronous: declare it async, and await its calls' }
    : undefined;

type Key = string | HeaderKey | KeyFunction;

interface Use {
  readonly key: Key;
  readonly options: IdempotentOptions;
  readonly callSite: string;
  readonly isOfController?: boolean;
}

const EXAMPLE_USES = "@Idempotent('pay:<callback.id>') or, for a key that the client sends, @Idempotent(header(…))";

const isHeaderKey = (key: unknown): key is HeaderKey => isObject(key) && 'header' in key;

/**
 * Runs a route once for each key that its client sends in a {@link header}. On a controller, it covers every route that
 * writes and has no `@Idempotent()` of its own, including inherited routes and `@All()`. If other code calls such a
 * route, it runs without a record. With the decorator on the method, that call fails.
 */
export function Idempotent(key: HeaderKey, options?: IdempotentOptions): RefusesVoid & MethodDecorator & ClassDecorator;
/** Exempts a route from the `@Idempotent()` of its controller. */
export function Idempotent(key: false): MethodDecorator;
/**
 * Runs the method once per key. Repeats wait for the first call, and receive its response or its result, which must be
 * plain data unless `serialize` and `deserialize` are set. A handler replays only to the same `scope` with the same
 * content, and otherwise responds with 422.
 *
 * If the method throws, or the process crashes before the record is stored, the next call runs it again. Under a
 * {@link header} key, however, a final 4xx response is recorded.
 *
 * Place it above `@DistributedLock()` and `@Transactional()`. Calls fail with the errors of `IdempotencyService.run()`.
 *
 * @param key a template such as `'pay:<callback.id>'`, a function, or {@link header}
 * @throws LockKeyError, LockOptionsError at class definition or start-up, for an unsupported use
 * @experimental On GraphQL, WebSocket and microservice handlers. It is stable on HTTP routes and services.
 */
export function Idempotent(
  key: string | HeaderKey | ((...args: never[]) => string),
  options?: IdempotentOptions,
): RefusesVoid & MethodDecorator;
export function Idempotent(key: Key | false, options: IdempotentOptions = {}): unknown {
  refuseBareUse(EXAMPLE_USES, key);
  const use = `@Idempotent(${typeof key === 'string' || key === false ? showKey(key) : '…'})`;
  return (target: object, name: string | symbol, descriptor: PropertyDescriptor): void => {
    if (typeof target === 'function' && (name as unknown) === undefined) {
      decorateController(target, key, options);
      return;
    }
    decoratedMethod(use, target, name, descriptor);
    if (key === false) optOut(target, name);
    else
      decorate(
        { key, options, callSite: `${use} on ${target.constructor.name}.${String(name)}` },
        target,
        name,
        descriptor,
      );
  };
}

function decorateController(
  type: { readonly name: string; readonly prototype?: unknown },
  key: Key | false,
  options: IdempotentOptions,
): void {
  const use = `@Idempotent(…) on the class ${type.name}`;
  if (!isHeaderKey(key))
    throw optionError(
      use,
      "a controller takes only a key such as header('Idempotency-Key'). Put any other on a method",
    );
  const prototype = type.prototype as object;
  for (const name of coverController(prototype, use)) {
    const descriptor = { value: Reflect.get(prototype, name) as unknown };
    decorate({ key, options, callSite: `${use}, for ${name}()`, isOfController: true }, prototype, name, descriptor);
  }
}

function decorate(use: Use, target: object, name: string | symbol, descriptor: PropertyDescriptor): void {
  const { key, options, callSite } = use;
  const method = descriptor.value as Method;
  const given = readDecoratorOptions(options, callSite);
  const info = methodInfo(target, name, method, callSite);
  checkUse(key, info);
  refuseStreams(target, name, method, use);

  const settings = { ...given, callSite, headerKey: isHeaderKey(key) ? key : undefined };
  const { operation, identify } = isHeaderKey(key) ? byHeader(key, settings) : byArguments(key, settings, info);
  const hasContextPlaceholder = readsRequest(key, info);
  const idempotent = {
    ...settings,
    id: Symbol(callSite),
    name,
    operation,
    uncompared: typeof key === 'string' && given.fingerprint === undefined ? unreadParameters(key, info) : [],
    needsRequest: isHeaderKey(key) || hasContextPlaceholder,
    declared: () => Reflect.get(target, name) as object,
    readIncoming: incomingReader(target, name, callSite),
  };
  const wrapped = wrap(
    method,
    idempotent,
    use.isOfController ? forWrites(identify) : identify,
    BodyProbe.take(target, name),
  );
  replaceMethod(target, name, descriptor, wrapped);
  markIdempotent(target, name, wrapped, idempotent);
  addRecordLease(target, name, wrapped, idempotent.id);
  injectRuntimeRef(target, IdempotencyRuntimeRef, IDEMPOTENCY_RUNTIME);
  if (hasContextPlaceholder || typeof given.scope === 'function') requireRequest(target, name, callSite);
  bindInterceptor(target, name, descriptor);
  describeRoute(target, name, [400, 409, 410, 422, 503], settings.headerKey);
}

/** Skips a `GET` request to an `@All()` route, and a call from another route, which has the record. */
function forWrites(identify: Identify): Identify {
  return async (call) =>
    isWriteMethod(call.request?.getArgByIndex<HttpRequest>(0).method) ? identify(call) : undefined;
}

/** The sender of a webhook repeats its event after any other outcome, with the same key. */
const isSuccess = ({ error, status = 200 }: IdempotencyOutcome): boolean => !error && status < 400;

function readDecoratorOptions(given: IdempotentOptions, callSite: string) {
  const { name, shared, scope, fingerprint, webhook, ...options } = requireOptions(
    given,
    callSite,
    "{ retain: '24h' }",
  ) as IdempotentOptions;
  rules.optional(rules.func("a function of the method's arguments"))(fingerprint, 'fingerprint', callSite);
  checkCallOptions(options, callSite);
  const isWebhook = rules.withDefault(false, rules.bool)(webhook, 'webhook', callSite);
  return {
    name: rules.optional(rules.text("a string such as 'send-receipt'", /./s))(name, 'name', callSite),
    shared: rules.withDefault(false, rules.bool)(shared, 'shared', callSite),
    scope: SCOPE_RULE(scope, 'scope', callSite),
    fingerprint,
    webhook: isWebhook,
    options: isWebhook ? { ...options, storeIf: options.storeIf ?? isSuccess } : options,
  };
}

function checkUse(key: unknown, { method, callSite }: MethodInfo): void {
  if (idempotentMethodOf(method))
    throw optionError(callSite, 'the method has this decorator twice. Move one to a service method');
  if (key === undefined || (isObject(key) && !isHeaderKey(key) && !Array.isArray(key)))
    throw optionError(callSite, `the first argument is ${show(key)}, but must be the key. Write ${EXAMPLE_USES}`);
}

function refuseStreams(target: object, name: string | symbol, method: Method, { callSite, isOfController }: Use): void {
  const declared = Reflect.getMetadata('design:returntype', target, name) as
    { readonly prototype?: unknown } | undefined;
  const prototype = declared?.prototype;
  const isStream = isObservable(prototype) || prototype instanceof Stream || declared === StreamableFile;
  const isGenerator = Object.prototype.toString.call(method).includes('Generator');
  if (!isStream && !isGenerator && locksOf(method).every(({ shape }) => shape === 'promise')) return;
  throw optionError(
    callSite,
    'the method returns a stream, which cannot be stored for a repeated call. Return a promise of data' +
      (isOfController ? ', or give the route @Idempotent(false)' : ''),
  );
}
