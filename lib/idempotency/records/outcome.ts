import * as common from '@nestjs/common';
import { HttpException } from '@nestjs/common';
import { IdempotencyNotReplayableError, isLockError, LockErrorCode } from '../../core/errors/index.js';
import { isObject } from '../../core/options/index.js';
import { checkData, fromData, toData, type ResultCodec } from '../../core/result-codec.js';
import type { BodyProbe } from '../../nest/decorators/body-probe.js';
import { findNonData } from '../../utils/plain-data.js';

/** What happened to the callback of a call. */
export interface Execution {
  /**
   * - `skipped`: a lock or a job decorator ended the call before the callback started.
   * - `refused`: the callback has completed with a result that cannot be delivered. It must not run again.
   */
  readonly state: 'skipped' | 'failed' | 'completed' | 'refused';
  /** What the caller receives. A skipped call can return a fallback, and a completed one can throw `LockLostError`. */
  readonly outcome: { readonly result: unknown } | { readonly error: unknown };
}

export interface StoredResponse {
  readonly kind: 'response';
  readonly status: number;
  readonly headers: Readonly<Record<string, number | string | string[] | undefined>>;
  readonly body: string | Buffer | undefined;
}

export interface NotReplayable {
  readonly kind: 'not-replayable';
  readonly reason: string;
}

/** The content of a completed record. */
export type StoredOutcome =
  | { readonly kind: 'result'; readonly data: unknown }
  | {
      readonly kind: 'exception';
      readonly type: string;
      readonly status: number;
      readonly response: string | object;
      readonly message: string;
      /** Since Nest 12. */
      readonly errorCode?: unknown;
    }
  | StoredResponse
  | NotReplayable;

/** Ignores further fields, which a later release may add. */
export function isStoredOutcome(content: unknown): content is StoredOutcome {
  if (!isObject(content)) return false;
  const { kind, status, headers, body } = content;
  switch (kind) {
    case 'result':
      return 'data' in content;
    case 'exception':
      return typeof status === 'number' && 'response' in content;
    case 'response': {
      const isBody = body === undefined || typeof body === 'string' || ArrayBuffer.isView(body);
      return typeof status === 'number' && isObject(headers) && 'body' in content && isBody;
    }
    default:
      return kind === 'not-replayable';
  }
}

const NEST_EXPORTS = common as unknown as Readonly<Record<string, typeof HttpException | undefined>>;

export const notReplayable = (reason: string): NotReplayable => ({ kind: 'not-replayable', reason });

/** Whether any process can rebuild the error with its class. That excludes subclasses of Nest's exceptions. */
function isBuiltInException(error: unknown): error is HttpException {
  return (
    error instanceof HttpException &&
    NEST_EXPORTS[error.constructor.name] === error.constructor &&
    findNonData(error.getResponse(), 'response') === undefined
  );
}

function errorCodeOf(error: object): { readonly errorCode?: unknown } {
  return 'errorCode' in error && error.errorCode !== undefined ? { errorCode: error.errorCode } : {};
}

/** Refuses the result if `check` throws for it. Never rejects. */
export async function execute(
  body: () => unknown,
  check?: (result: unknown) => unknown,
  probe?: BodyProbe,
): Promise<Execution> {
  const progress = { withheld: false, completed: false };
  const isSkipped = (): boolean => progress.withheld && !progress.completed;
  let outcome: Execution['outcome'];
  try {
    outcome = { result: await (probe ? probe.observe(progress, body) : body()) };
  } catch (error) {
    outcome = { error };
    // A lost lock leaves the effect in place. A rollback or a failed commit does not.
    const completed = progress.completed && isLockError(error, LockErrorCode.Lost) && !error.rolledBack;
    if (!completed && !isSkipped()) return { state: 'failed', outcome };
  }
  if (isSkipped()) return { state: 'skipped', outcome };
  try {
    check?.('result' in outcome ? outcome.result : undefined);
    return { state: 'completed', outcome };
  } catch (error) {
    return { state: 'refused', outcome: { error } };
  }
}

export function unwrap({ outcome }: Execution): unknown {
  if ('error' in outcome) throw outcome.error;
  return outcome.result;
}

export function resultOf({ outcome }: Execution): unknown {
  return 'result' in outcome ? outcome.result : undefined;
}

/** Returns a promise only if the codec has `serialize`. */
export function toStored(
  { state, outcome }: Execution,
  codec: ResultCodec,
  callSite: string,
  maxSize: number,
): StoredOutcome | Promise<StoredOutcome> {
  if ('error' in outcome) {
    const { error } = outcome;
    if (state === 'refused') return notReplayable(String(error));
    if (!isBuiltInException(error)) return notReplayable("its error is not one of Nest's built-in HTTP exceptions");
    return {
      kind: 'exception',
      type: error.constructor.name,
      status: error.getStatus(),
      response: error.getResponse(),
      message: error.message,
      ...errorCodeOf(error),
    };
  }
  const stored = (data: unknown): StoredOutcome => ({ kind: 'result', data });
  const refused = (error: unknown) => notReplayable(error instanceof RangeError ? error.message : String(error));
  if (codec.serialize) return toData(outcome.result, codec, callSite, maxSize).then(stored, refused);
  try {
    return stored(checkData(outcome.result, 'result', callSite, maxSize));
  } catch (error) {
    return refused(error);
  }
}

export function replay(key: string, stored: StoredOutcome, codec: ResultCodec): unknown {
  switch (stored.kind) {
    case 'result':
      return fromData(stored.data, codec);
    case 'exception': {
      const { type, response, status, message } = stored;
      const error = Reflect.construct(HttpException, [response, status], NEST_EXPORTS[type] ?? HttpException);
      throw Object.assign(error, { message }, errorCodeOf(stored));
    }
    case 'response':
      throw new IdempotencyNotReplayableError(key, 'it is an HTTP response, and this call is not a request');
    case 'not-replayable':
      throw new IdempotencyNotReplayableError(key, stored.reason);
  }
}
