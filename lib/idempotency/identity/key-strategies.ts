// Derives the identity of a decorated method's call, from its arguments or from a header.
import { UnsupportedMediaTypeException, type ExecutionContext, type HttpException } from '@nestjs/common';
import { isLockError, LockErrorCode, LockKeyError } from '../../core/errors/index.js';
import { fingerprintOf } from '../../core/fingerprint.js';
import { keyResolver, type MethodInfo } from '../../core/keys/index.js';
import { optionError } from '../../core/options/index.js';
import { currentRequestObject } from '../../nest/interceptors/current-request.js';
import { badRequestFor } from '../../nest/interceptors/handler-errors.js';
import { logRefusal } from '../../nest/interceptors/handler-log.js';
import type { CallIdentity } from './call-identity.js';
import { scopeOf, type Declaration } from './declaration.js';
import { digestsOf, readHeaderKey, type HeaderKey } from './header-key.js';
import type { Incoming } from './incoming.js';
import {
  nameAdvice,
  operationName,
  refuseConstantKey,
  type KeyFunction,
  type Operation,
  type OperationNames,
} from './operation.js';
import { callerOrigin, contentOrigin, NO_CALLER, type Origin } from './origin.js';
import { HEADER_OPERATION } from './record-key.js';
import { payloadOf } from './request-content.js';
import { readScope, type IdempotencyScope } from './scope.js';

interface MethodCall {
  readonly self: unknown;
  readonly args: never[];
  readonly runtime: {
    readonly operations: OperationNames;
    readonly settings: { readonly scope?: IdempotencyScope | undefined };
  };
  /** Set if Nest calls the method as the handler of an HTTP request. */
  readonly request: ExecutionContext | undefined;
  /** Set if Nest calls the method as a handler on any transport. */
  readonly incoming: Incoming | undefined;
  /** Whether application code has called a handler directly. */
  readonly bypassesHandler: boolean;
}

/** Returns the identity of a call, or `undefined` if it runs without a record. */
export type Identify = (call: MethodCall) => Promise<CallIdentity | undefined>;

interface KeyStrategy {
  readonly operation?: Operation;
  readonly identify: Identify;
}

interface Settings extends Declaration {
  readonly name: string | undefined;
  readonly shared: boolean;
  readonly fingerprint: ((...args: never[]) => unknown) | undefined;
}

export function byArguments(source: string | KeyFunction, settings: Settings, info: MethodInfo): KeyStrategy {
  const { shared, fingerprint, webhook, callSite } = settings;
  const keysOf = keyResolver(source, { ...info, withFunction: nameAdvice(source, settings.name) });
  refuseConstantKey(source, info);
  const operation = { name: operationName(source, settings.name, callSite), shared, callSite };
  const ignoresFingerprint = webhook && fingerprint === undefined;

  const identify: Identify = async (call) => {
    const { self, args, runtime, incoming } = call;
    const scope = incoming && scopeOf(settings, incoming.transport, runtime.settings.scope);
    const name = operation.name.resolve(self);
    runtime.operations.use(name, operation, self as object);
    try {
      const [key, ...others] = keysOf({ self, args, request: currentRequestObject });
      if (key === undefined || others.length > 0)
        throw new LockKeyError(`${callSite}: the call has several keys. Combine them into one string.`);
      const payload = fingerprint && (await fingerprint.apply(self, args));
      if (fingerprint && payload === undefined && incoming === undefined) {
        throw optionError(
          callSite,
          'fingerprint returned undefined, so a repeat with other arguments would be replayed. Return the data to compare, or null if there is none',
        );
      }
      // `null` is stored like no fingerprint, so that a deploy can add it. 0.1.0 stored its digest.
      const digest = fingerprintOf(payload ?? undefined, callSite);
      let origin = call.bypassesHandler ? NO_CALLER : undefined;
      if (scope) {
        const caller = await readScope(scope, incoming.request, callSite);
        const comparesContent = payload === undefined && !ignoresFingerprint;
        origin = comparesContent ? await withContent(caller, call, settings) : callerOrigin(caller);
      }
      return {
        operation: name,
        declaredOperation: operation.name.text,
        key,
        fingerprint: digest,
        equivalent: fingerprint && (payload ?? null) === null ? fingerprintOf(null, callSite) : undefined,
        ignoresFingerprint,
        origin,
      };
    } catch (error) {
      throw errorFor(call, callSite, error);
    }
  };
  return { operation, identify };
}

export function byHeader(headerKey: HeaderKey, settings: Settings): KeyStrategy {
  const { name, shared, scope = 'global', fingerprint, webhook, callSite } = settings;
  const ignoresFingerprint = webhook && fingerprint === undefined;
  if (name !== undefined || shared)
    throw optionError(
      callSite,
      'name and shared do not apply to a header() key, which belongs to its route. Remove them',
    );
  const identify: Identify = async (call) => {
    const { self, args, runtime, request, incoming } = call;
    if (request === undefined || incoming === undefined) {
      throw optionError(
        callSite,
        'a header() key identifies a request to this route, but other code called the method. Move the shared logic to a service. ' +
          "In a unit test, use IdempotencyModule.forRoot(testIdempotency()), from 'nestjs-distributed-lock/testing'",
      );
    }
    const owner = scopeOf(settings, 'http', runtime.settings.scope);
    let refusalFor = badRequestFor;
    try {
      const read = await readHeaderKey(headerKey, owner, request, callSite);
      if (read === undefined) return undefined;
      // The owner is a part of the key, so only a further scope is compared.
      const caller = scope === owner ? null : await readScope(scope, incoming.request, callSite);
      if (!fingerprint) refusalFor = unsupportedContentFor;
      const payload = await (fingerprint
        ? fingerprint.apply(self, args)
        : webhook
          ? null
          : payloadOf(request, callSite));
      return {
        operation: HEADER_OPERATION,
        declaredOperation: read.route,
        key: read.key,
        sentKey: read.sentKey,
        ignoresFingerprint,
        origin: payload === undefined ? await withContent(caller, call, settings) : callerOrigin(caller),
        ...digestsOf(request, payload, callSite),
      };
    } catch (error) {
      throw errorFor(call, callSite, error, refusalFor);
    }
  };
  return { identify };
}

async function withContent(caller: string | null, call: MethodCall, { shared, callSite }: Settings): Promise<Origin> {
  try {
    // Methods that share their records can have requests of different forms.
    const content = contentOrigin(
      await (call.incoming as Incoming).content(),
      callSite,
      shared ? ` for ${callSite}` : '',
    );
    return { ...callerOrigin(caller), ...content };
  } catch (error) {
    throw errorFor(call, callSite, error, unsupportedContentFor);
  }
}

/** The client of an HTTP request receives a 4xx status for an unusable key or payload. */
function errorFor(
  { runtime, request }: MethodCall,
  callSite: string,
  cause: unknown,
  refusalFor = badRequestFor,
): unknown {
  const refusal = request && refusalFor(cause);
  if (refusal === undefined) return cause;
  logRefusal(runtime, callSite, refusal);
  return refusal;
}

function unsupportedContentFor(cause: unknown): HttpException | undefined {
  if (!isLockError(cause, LockErrorCode.Options)) return badRequestFor(cause);
  return new UnsupportedMediaTypeException('The content of the request is not supported', { cause });
}
