// Derives the identity of a decorated method's call, from its arguments or from a header.
import { UnsupportedMediaTypeException, type ExecutionContext, type HttpException } from '@nestjs/common';
import { isLockError, LockErrorCode, LockKeyError } from '../../core/errors/index.js';
import { fingerprintOf } from '../../core/fingerprint.js';
import { keyResolver, type MethodInfo } from '../../core/keys/index.js';
import { optionError } from '../../core/options/index.js';
import { currentRequestObject } from '../../nest/interceptors/current-request.js';
import { badRequestFor } from '../../nest/interceptors/handler-errors.js';
import { logRefusal } from '../../nest/interceptors/handler-log.js';
import type { RouteParameters } from '../../nest/nest-internals.js';
import type { CallIdentity } from './call-identity.js';
import { digestsOf, readHeaderKey, scopeOf, type HeaderKey } from './header-key.js';
import type { Incoming } from './incoming.js';
import { valuesOf, type KeyFunction, type KeyValue } from './key-values.js';
import {
  nameAdvice,
  operationName,
  refuseConstantKey,
  refuseUnscopedHeader,
  type Operation,
  type OperationNames,
} from './operation.js';
import { headerOrigin, requestOrigin } from './origin.js';
import { HEADER_OPERATION } from './record-key.js';
import { payloadOf } from './request-content.js';
import type { IdempotencyScope } from './scope.js';

interface MethodCall {
  readonly self: unknown;
  readonly args: never[];
  readonly runtime: {
    readonly operations: OperationNames;
    readonly settings: { readonly scope?: IdempotencyScope | undefined };
  };
  /** The HTTP request, if Nest calls the method as its handler. */
  readonly request: ExecutionContext | undefined;
  /** The request on any transport, if Nest calls the method as its handler. */
  readonly incoming: Incoming | undefined;
}

/** Returns the identity of a call, or `undefined` if it runs without a record. */
export type Identify = (call: MethodCall) => Promise<CallIdentity | undefined>;

interface KeyStrategy {
  readonly operation?: Operation;
  readonly identify: Identify;
}

interface Settings {
  readonly name: string | undefined;
  readonly shared: boolean;
  readonly scope: IdempotencyScope | 'global' | undefined;
  readonly fingerprint: ((...args: never[]) => unknown) | undefined;
}

export function byArguments(source: string | KeyFunction, settings: Settings, info: MethodInfo): KeyStrategy {
  const { callSite } = info;
  const { shared, fingerprint } = settings;
  const keysOf = keyResolver(source, { ...info, withFunction: nameAdvice(source, settings.name) });
  refuseConstantKey(source, info);
  refuseUnscopedHeader(source, info);
  const operation = { name: operationName(source, settings.name, callSite), shared, key: source, info };
  const keyValues = new WeakMap<RouteParameters, KeyValue[]>();

  const originOf = async ({ runtime }: MethodCall, incoming: Incoming, key: string, payload: unknown) => {
    const values = keyValues.getOrInsertComputed(incoming.parameters, (parameters) =>
      valuesOf(source, info, parameters),
    );
    const { content, ...others } = await requestOrigin(incoming, {
      key,
      values,
      scope: settings.scope,
      scopeOfModule: runtime.settings.scope,
      comparesContent: fingerprint && payload === undefined,
      callSite,
    });
    // Methods that share their records can have requests of different forms.
    return { ...others, [shared ? `content for ${callSite}` : 'content']: content };
  };

  const identify: Identify = async (call) => {
    const { self, args, runtime, incoming } = call;
    const name = operation.name.resolve(self);
    runtime.operations.use(name, operation, self as object);
    const key = await readInput(call, callSite, () => {
      const [first, ...others] = keysOf({ self, args, request: currentRequestObject });
      if (first !== undefined && others.length === 0) return first;
      throw new LockKeyError(`${callSite}: the call has several keys. Combine them into one string.`);
    });
    const payload = await readInput(call, callSite, () => fingerprint?.apply(self, args));
    if (fingerprint && payload === undefined && incoming === undefined) {
      throw optionError(
        callSite,
        'fingerprint returned undefined, so a repeat with other arguments would be replayed. Return the data to compare, or null if there is none',
      );
    }
    return {
      operation: name,
      declaredOperation: operation.name.text,
      key,
      // `null` is stored like no fingerprint, so that a deploy can add it. 0.1.0 has stored its digest.
      fingerprint: await readInput(call, callSite, () => fingerprintOf(payload ?? undefined, callSite)),
      equivalent: payload === null ? fingerprintOf(null, callSite) : undefined,
      origin: incoming && (await readInput(call, callSite, () => originOf(call, incoming, key, payload))),
    };
  };
  return { operation, identify };
}

export function byHeader(headerKey: HeaderKey, settings: Settings, callSite: string): KeyStrategy {
  const { name, shared, fingerprint } = settings;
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
    const scope = scopeOf(headerKey, runtime.settings.scope, callSite);
    const read = await readInput(call, callSite, () => readHeaderKey(headerKey, scope, request));
    if (read === undefined) return undefined;
    const payload = fingerprint
      ? await readInput(call, callSite, () => fingerprint.apply(self, args))
      : await readInput(call, callSite, () => payloadOf(request, callSite), unsupportedContentFor);
    const digests = () => digestsOf(request, payload, callSite);
    const comparison = {
      scope: settings.scope ?? (scope === 'global' ? scope : undefined),
      comparesContent: payload === undefined,
      callSite,
    };
    return {
      operation: HEADER_OPERATION,
      declaredOperation: read.route,
      key: read.key,
      sentKey: read.sentKey,
      ...(await readInput(call, callSite, digests, fingerprint ? badRequestFor : unsupportedContentFor)),
      origin: await readInput(call, callSite, () => headerOrigin(incoming, comparison)),
    };
  };
  return { identify };
}

/** Reads a key or a payload. If that of an HTTP request is unusable, the client receives a 4xx status. */
async function readInput<T>(
  { runtime, request }: MethodCall,
  callSite: string,
  read: () => T | Promise<T>,
  refusalFor = badRequestFor,
): Promise<T> {
  try {
    return await read();
  } catch (cause) {
    const refusal = request && refusalFor(cause);
    if (refusal === undefined) throw cause;
    logRefusal(runtime, callSite, refusal);
    throw refusal;
  }
}

function unsupportedContentFor(cause: unknown): HttpException | undefined {
  if (!isLockError(cause, LockErrorCode.Options)) return badRequestFor(cause);
  return new UnsupportedMediaTypeException('The content of the request is not supported', { cause });
}
