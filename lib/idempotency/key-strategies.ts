// Derives the identity of a decorated method's call, from its arguments or from a header.
import { UnsupportedMediaTypeException, type ExecutionContext, type HttpException } from '@nestjs/common';
import { isLockError, LockErrorCode, LockKeyError } from '../core/errors/index.js';
import { keyResolver, type MethodInfo } from '../core/keys/index.js';
import { optionError } from '../core/options/index.js';
import { currentRequestObject } from '../nest/interceptors/current-request.js';
import { badRequestFor, logRefusal } from '../nest/interceptors/handler-errors.js';
import { fingerprintOf } from '../core/fingerprint.js';
import { readHeaderKey, targetOf, type HeaderKey } from './header-key.js';
import type { CallIdentity, IdempotencyRuntime } from './idempotency-runtime.js';
import type { KeyFunction } from './key-values.js';
import { operationName, refuseUnscopedHeader, type Operation } from './operation.js';
import { HEADER_OPERATION } from './record-key.js';
import { payloadOf } from './request-content.js';

interface MethodCall {
  readonly self: unknown;
  readonly args: never[];
  readonly runtime: IdempotencyRuntime;
  /** The HTTP request, if Nest calls the method as its handler. */
  readonly request: ExecutionContext | undefined;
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
  readonly fingerprint: ((...args: never[]) => unknown) | undefined;
}

export function byArguments(
  source: string | KeyFunction,
  { name: givenName, shared, fingerprint }: Settings,
  info: MethodInfo,
): KeyStrategy {
  const { callSite } = info;
  const keysOf = keyResolver(source, info);
  refuseUnscopedHeader(source, info);
  const operation = { name: operationName(source, givenName, callSite), shared, key: source, info };
  const identify: Identify = async (call) => {
    const { self, args, runtime } = call;
    const name = operation.name.resolve(self);
    runtime.operations.use(name, operation, self as object);
    const key = await readInput(call, callSite, () => {
      const [first, ...others] = keysOf({ self, args, request: currentRequestObject });
      if (first !== undefined && others.length === 0) return first;
      throw new LockKeyError(`${callSite}: the call has several keys. Combine them into one string.`);
    });
    const payload = await readInput(call, callSite, () => fingerprint?.apply(self, args));
    return {
      operation: name,
      declaredOperation: operation.name.text,
      key,
      fingerprint: fingerprintOf(payload, callSite),
    };
  };
  return { operation, identify };
}

export function byHeader(headerKey: HeaderKey, { name, shared, fingerprint }: Settings, callSite: string): KeyStrategy {
  if (name !== undefined || shared)
    throw optionError(
      callSite,
      'name and shared do not apply to a header() key, which belongs to its route. Remove them',
    );
  const identify: Identify = async (call) => {
    const { self, args, request } = call;
    if (request === undefined) {
      throw optionError(
        callSite,
        'a header() key identifies a request to this route, but other code called the method. Move the shared logic to a service. ' +
          "In a unit test, use IdempotencyModule.forRoot(testIdempotency()), from 'nestjs-distributed-lock/testing'",
      );
    }
    const read = await readInput(call, callSite, () => readHeaderKey(headerKey, request));
    if (read === undefined) return undefined;
    const digestOf = (payload: unknown): string => fingerprintOf([targetOf(request), payload], callSite);
    const digest = fingerprint
      ? digestOf(await readInput(call, callSite, () => fingerprint.apply(self, args)))
      : await readInput(
          call,
          callSite,
          async () => digestOf(await payloadOf(request, callSite)),
          unsupportedContentFor,
        );
    return { operation: HEADER_OPERATION, declaredOperation: read.route, key: read.key, fingerprint: digest };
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
  if (!isLockError(cause, LockErrorCode.Options)) return undefined;
  return new UnsupportedMediaTypeException('The content of the request is not supported', { cause });
}
