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
   * The name of the operation, which keeps its records apart from those of other methods. It is required for a key
   * function. Default: the template, without the names of its arguments. If a class is provided several times,
   * distinguish its instances with a property, as in `'sync:<this.region>'`. A new name starts without records.
   *
   * Transient, request-scoped and lazily loaded instances of a class count as one operation, so they need such a
   * property too if they do different work.
   */
  readonly name?: string;
  /**
   * Whether other methods, or other instances of the class, may have the same name, so that only one of them runs for a
   * key. All of them must set it. Otherwise a repeated name is an error.
   * @default false
   */
  readonly shared?: boolean;
  /**
   * Who may receive the result of a handler: the callers for whom this function of `<ctx>` returns the same ID, or with
   * `'global'` everybody who has the key. Any other caller receives status 422. Include the tenant if a user can act
   * for several. Default: the `scope` of the module, except on a message handler. A handler that replies needs one of
   * them.
   */
  readonly scope?: IdempotencyScope | 'global';
  /**
   * A function of the method's arguments that returns the plain data that a repeated call must have in common with the
   * first, or `null` for none. A service method needs it if its template leaves out a parameter.
   *
   * On a handler, it replaces the default, which is the content: the parameters of the path and the host, the query,
   * the body and multer's uploads, the arguments of a resolver, or the payload of a message. That is read after the
   * pipes, so a pipe that adds a timestamp must return a copy. If it is not parsed by then, the request receives status
   * 415.
   *
   * The data is compared like {@link IdempotencyOptions.fingerprint}. Convert a DTO with `{ ...dto }`, or with
   * `instanceToPlain(dto)` if it is nested. If the function returns `undefined`, a handler compares its content, and
   * any other method fails with `LockOptionsError`.
   */
  readonly fingerprint?: (...args: never[]) => unknown;
  /**
   * Declares that the route receives the events of a provider, and that the key is an event's ID. It then has no
   * caller, compares no content, and records only successes. A `scope`, `fingerprint` or `storeIf` beside it still
   * applies, but not those of the module. Verify the signature in a guard.
   * @default false
   */
  readonly webhook?: boolean;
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
 *
 * That includes inherited routes, and the requests to an `@All()` route that write. A subclass that adds such routes
 * needs the decorator too. If other code calls a route that its controller covers, it runs without a record of its own.
 * With the decorator on the method, such a call fails.
 *
 * {@link header} describes the key, and the overload for templates how responses are recorded.
 */
export function Idempotent(key: HeaderKey, options?: IdempotentOptions): RefusesVoid & MethodDecorator & ClassDecorator;
/** Exempts a route from the `@Idempotent()` of its controller. */
export function Idempotent(key: false): MethodDecorator;
/**
 * Runs the method once per key. Concurrent calls wait for the first one. A route handler replays the response that was
 * sent. Any other method replays its result, which must be plain data unless `serialize` and `deserialize` are set.
 *
 * A handler replays only to the same `scope` with the same content. Any other request with the key receives status 422.
 *
 * A failure is not recorded, so the next call runs the method again. The exception is a 4xx response under a
 * {@link header} key.
 *
 * Each method has its own records. A template names the operation, and a key function needs the option `name`.
 *
 * Place it above `@DistributedLock()` and `@Transactional()`. Calls fail with the errors of `IdempotencyService.run()`.
 *
 * A UUID or an ObjectId is one key in upper and in lower case.
 *
 * On a route, a request receives status 400 if a value of its key is missing, an unsafe integer or too long. It
 * receives 500 if a key, scope or fingerprint function throws, so check the input in a guard or a pipe, or read it with
 * `?.`.
 *
 * A method whose declared return type is a stream is refused. If it returns an Observable nevertheless, the last value
 * is its result. With several values, the call fails after the work, and repeats receive status 410. That does not
 * apply to a route, a resolver or an event handler.
 *
 * On Express, Fastify and `@nestjs/platform-node`, a response is recorded after serializers and filters, and ends after
 * the record is stored, unless the handler sends it itself. Compression middleware and Fastify's `onSend` hooks run
 * again for a replay.
 *
 * If a route streams through `@Res()`, use `await pipeline(source, res)`, or call `res.destroy()` when the stream
 * fails. Otherwise the client can take a truncated body for a success. From version 12.8, Nest aborts the response of a
 * handler that throws, after 5 s if only headers were sent. It receives the error only after the record store has
 * replied, however, so a `finally` block can end the stream first.
 *
 * If an interceptor fails after the method, as in a failed commit, repeats receive status 410. A route runs again
 * instead if the error becomes a final 4xx response, such as 404 or 409, unless it has a `header()` key. An
 * interceptor's `retry()` runs a failed method again. After a `timeout()`, it receives the first run's result on a
 * route, and 410 elsewhere.
 *
 * On a resolver or a message handler, a failed interceptor is noticed only by its error. The call is recorded as a
 * success if that interceptor turns its own error into a value, or a global one does that to the error of another
 * global one. Convert errors in an exception filter instead. For the handlers of other libraries, such as
 * `@RabbitSubscribe()`, decorate a service method that contains the transaction.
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

/** Leaves out a `GET` request to an `@All()` route, and the call of one route by another, which has the record. */
function forWrites(identify: Identify): Identify {
  return async (call) =>
    isWriteMethod(call.request?.getArgByIndex<HttpRequest>(0).method) ? identify(call) : undefined;
}

/** A sender repeats its event after any other outcome, with the same key. */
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
