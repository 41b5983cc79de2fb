import { StreamableFile } from '@nestjs/common';
import { Stream } from 'node:stream';
import { isObservable } from 'rxjs';
import { readsRequest, type MethodInfo } from '../core/keys/index.js';
import { isObject, optionError, requireOptions, rules } from '../core/options/index.js';
import { BodyProbe } from '../nest/decorators/body-probe.js';
import { methodInfo } from '../nest/decorators/method-info.js';
import { bindInterceptor, requireRequest } from '../nest/interceptors/interceptor-binding.js';
import { addRecordLease, locksOf } from '../nest/lock-metadata.js';
import { decoratedMethod, refuseBareUse, replaceMethod, type Method } from '../nest/method-decorator.js';
import { injectRuntimeRef } from '../nest/runtime-ref.js';
import { show, showKey } from '../utils/show.js';
import { SCOPE_RULE, type IdempotencyScope } from './caller.js';
import type { HeaderKey } from './header-key.js';
import { checkCallOptions, type IdempotencyOptions } from './idempotency-options.js';
import { IDEMPOTENCY_RUNTIME, IdempotencyRuntimeRef } from './idempotency-runtime.js';
import { idempotentMethodOf, markIdempotent, wrap } from './idempotent-method.js';
import { incomingReader } from './incoming.js';
import { byArguments, byHeader, type Identify } from './key-strategies.js';
import type { KeyFunction } from './key-values.js';
import { describeHeader } from './open-api.js';
import type { HttpRequest } from './request-content.js';
import { coverController, isWriteMethod, optOut } from './write-routes.js';

export interface IdempotentOptions extends Omit<IdempotencyOptions, 'fingerprint' | 'signal'> {
  /**
   * The name of the operation, which keeps its records apart from those of other methods. It is required for a key
   * function. Default: the template, without the names of its arguments. If a class is provided several times,
   * distinguish its instances with a property, as in `'sync:<this.region>'`. A new name starts without records.
   */
  readonly name?: string;
  /**
   * Whether other methods, or other instances of the class, may have the same name, so that only one of them runs for a
   * key. All of them must set it. Otherwise a repeated name is an error.
   * @default false
   */
  readonly shared?: boolean;
  /**
   * Who may receive the result of a handler: the callers for whom this function of `<ctx>` returns the same identity,
   * or with `'global'` everybody who has the key. Any other caller receives status 422. Default: the `scope` of the
   * module, with the caller's tenants.
   */
  readonly scope?: IdempotencyScope | 'global';
  /**
   * A function of the method's arguments that returns the plain data that a repeated call must have in common with the
   * first, or `null` for none. On a handler, it replaces the default: the content of the request.
   */
  readonly fingerprint?: (...args: never[]) => unknown;
}

/**
 * An overload that makes a `void` method a compile error: its callers would not await it, so a conflict would be an
 * unhandled rejection. Unlike a constraint, it leaves the decorator a `MethodDecorator`, for `applyDecorators()`.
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
  /** Whether the decorator is on the class. */
  readonly isOfController?: boolean;
}

const EXAMPLE_USES = "@Idempotent('pay:<callback.id>') or, for a key that the client sends, @Idempotent(header(…))";

const isHeaderKey = (key: unknown): key is HeaderKey => isObject(key) && 'header' in key;

/**
 * Runs a route once for each key that its client sends. On a controller, it covers every route that writes, unless that
 * has an `@Idempotent()` of its own.
 */
export function Idempotent(key: HeaderKey, options?: IdempotentOptions): RefusesVoid & MethodDecorator & ClassDecorator;
/** Exempts a route from the `@Idempotent()` of its controller. */
export function Idempotent(key: false): MethodDecorator;
/**
 * Runs the method once per key. Concurrent calls wait for the first one. A route handler replays the response that was
 * sent. Any other method replays its result, which must be plain data unless `serialize` and `deserialize` are set.
 *
 * A handler replays only to the same caller with the same content. Any other request with the key receives status 422.
 *
 * A failure is not recorded, so the next call runs the method again. The exception is a 4xx response under a
 * {@link header} key.
 *
 * Each method has its own records. A template names the operation, and a key function needs the option `name`.
 *
 * Place it above `@DistributedLock()` and `@Transactional()`. Calls fail with the errors of `IdempotencyService.run()`.
 *
 * @param key a template (`'pay:<callback.id>'`) or a function, as for `@DistributedLock`, or {@link header} for a key
 *   that the client sends
 * @throws LockKeyError, LockOptionsError when the class is defined or the application starts, for an unsupported use
 * @experimental On GraphQL, WebSocket and microservice handlers, its behaviour can change in any release. It is stable
 *   on HTTP routes and on the methods of services.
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

  const { operation, identify } = isHeaderKey(key) ? byHeader(key, given, callSite) : byArguments(key, given, info);
  const hasContextPlaceholder = readsRequest(key, info);
  const idempotent = {
    id: Symbol(callSite),
    callSite,
    name,
    headerKey: isHeaderKey(key) ? key : undefined,
    operation,
    options: given.options,
    needsRequest: isHeaderKey(key) || hasContextPlaceholder,
    hasScope: typeof given.scope === 'function',
    declared: () => Reflect.get(target, name) as object,
    readIncoming: incomingReader(target, name),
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
  if (hasContextPlaceholder || idempotent.hasScope) requireRequest(target, name, callSite);
  bindInterceptor(target, name, descriptor);
  if (isHeaderKey(key)) describeHeader(target, name, key);
}

/** Leaves out a `GET` request to an `@All()` route, and the call of one route by another, which has the record. */
function forWrites(identify: Identify): Identify {
  return async (call) =>
    isWriteMethod(call.request?.getArgByIndex<HttpRequest>(0).method) ? identify(call) : undefined;
}

function readDecoratorOptions(given: IdempotentOptions, callSite: string) {
  const { name, shared, scope, fingerprint, ...options } = requireOptions(
    given,
    callSite,
    "{ retain: '24h' }",
  ) as IdempotentOptions;
  rules.optional(rules.func("a function of the method's arguments"))(fingerprint, 'fingerprint', callSite);
  checkCallOptions(options, callSite);
  return {
    name: rules.optional(rules.text("a string such as 'send-receipt'", /./s))(name, 'name', callSite),
    shared: rules.withDefault(false, rules.bool)(shared, 'shared', callSite),
    scope: SCOPE_RULE(scope, 'scope', callSite),
    fingerprint,
    options,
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
