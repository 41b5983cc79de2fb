import { show } from '../../../utils/show.js';
import { MalformedReplyError } from './etcd-errors.js';
import type { KeyRange } from './etcd-names.js';

// Builds etcd requests and parses their replies. 64-bit integers are strings in both directions.

/** etcd accepts up to 128 operations in a transaction. */
export const MAX_TXN_OPERATIONS = 100;

export interface EtcdTxn {
  readonly compare?: readonly object[];
  readonly success: readonly object[];
  readonly failure?: readonly object[];
}

interface EtcdHeader {
  readonly revision: string;
  readonly raft_term: string;
}

export interface EtcdKeyValue {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly create_revision: string;
  readonly mod_revision: string;
  readonly lease: string;
}

export interface EtcdTxnReply {
  readonly header: EtcdHeader;
  readonly succeeded: boolean;
  readonly responses: readonly {
    readonly response_range?: { readonly kvs: readonly EtcdKeyValue[]; readonly count: string };
  }[];
}

export interface EtcdKeepAliveReply {
  readonly header: EtcdHeader;
  readonly TTL: string;
}

export interface EtcdTimeToLiveReply {
  readonly TTL: string;
  readonly keys: readonly Buffer[];
}

export interface EtcdWatchReply {
  readonly header: EtcdHeader;
  readonly watch_id: string;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly cancel_reason?: string;
  readonly events: readonly unknown[];
}

/** The revision `'0'` means that the key does not exist, here and in {@link modified}. */
export function created(key: string, revision: string): object {
  return { key: Buffer.from(key), target: 'Create', result: 'Equal', create_revision: revision };
}

export function modified(key: string, revision: string): object {
  return { key: Buffer.from(key), target: 'Mod', result: 'Equal', mod_revision: revision };
}

/** etcd applies the comparison to every key in the range, and no existing key has create revision 0. */
export function empty({ start, end }: KeyRange): object {
  return { key: start, range_end: end, target: 'Create', result: 'Equal', create_revision: '0' };
}

export function put(key: string, value: string, lease: string): object {
  return { request_put: { key: Buffer.from(key), value: Buffer.from(value), lease } };
}

export function remove(key: string): object {
  return { request_delete_range: { key: Buffer.from(key) } };
}

export function get(key: string): object {
  return { request_range: { key: Buffer.from(key) } };
}

export function first(range: KeyRange): object {
  return { request_range: { ...sorted(range, 'Ascend'), limit: 1 } };
}

export function all(range: KeyRange): object {
  return { request_range: sorted(range, 'Ascend') };
}

/** Reads the last `count` entries created before `revision`, newest first. */
export function lastBefore(range: KeyRange, revision: bigint, count: number): object {
  const limit = Number.isFinite(count) ? count : 0;
  return { request_range: { ...sorted(range, 'Descend'), limit, max_create_revision: String(revision - 1n) } };
}

function sorted({ start, end }: KeyRange, order: 'Ascend' | 'Descend'): object {
  return { key: start, range_end: end, sort_target: 'Create', sort_order: order };
}

export function found(reply: EtcdTxnReply, index: number): EtcdKeyValue | undefined {
  return foundAll(reply, index)[0];
}

export function foundAll(reply: EtcdTxnReply, index: number): readonly EtcdKeyValue[] {
  return reply.responses[index]?.response_range?.kvs ?? [];
}

/** Validates the reply to a transaction, so that a malformed one is not mistaken for contention. */
export function txnReply({ success, failure = [] }: EtcdTxn, reply: EtcdTxnReply): EtcdTxnReply {
  const { succeeded, responses, header } = Object(reply) as Partial<Record<keyof EtcdTxnReply, unknown>>;
  const { revision } = Object(header) as { revision?: unknown };
  const operations = succeeded ? success : failure;
  const problem =
    typeof succeeded !== 'boolean'
      ? `succeeded is ${show(succeeded)}`
      : !Array.isArray(responses) || responses.length < operations.length
        ? `responses are ${show(responses)}`
        : !isNumber(revision)
          ? `the revision is ${show(revision)}`
          : rangeProblem(operations, responses as readonly unknown[]);
  if (problem === undefined) return reply;
  throw new MalformedReplyError(`a transaction: ${problem}`);
}

/** A missing range result would be mistaken for a free key or a deleted entry. */
function rangeProblem(operations: readonly object[], responses: readonly unknown[]): string | undefined {
  for (const [index, operation] of operations.entries()) {
    if (!('request_range' in operation)) continue;
    const { response_range: range } = Object(responses[index]) as { response_range?: unknown };
    const { kvs, count } = Object(range) as { kvs?: unknown; count?: unknown };
    if (!Array.isArray(kvs) || !isNumber(count) || !kvs.every(isEntry)) return `a range is ${show(range)}`;
  }
  return undefined;
}

function isEntry(entry: unknown): boolean {
  const { key, value, create_revision, mod_revision, lease } = Object(entry) as Record<string, unknown>;
  return Buffer.isBuffer(key) && Buffer.isBuffer(value) && [create_revision, mod_revision, lease].every(isNumber);
}

export function hasRemoved(reply: { readonly deleted: string }): boolean {
  const { deleted } = Object(reply) as { deleted?: unknown };
  if (isNumber(deleted)) return String(deleted) !== '0';
  throw new MalformedReplyError(`a delete request: deleted is ${show(deleted)}`);
}

function isNumber(value: unknown): boolean {
  return /^\d+$/.test(String(value));
}

/** Returns the lease's time to live, in ms. */
export function leaseTime(reply: { readonly TTL: string }): number {
  const { TTL } = Object(reply) as { TTL?: unknown };
  if (/^-?\d+$/.test(String(TTL))) return Number(TTL) * 1_000;
  throw new MalformedReplyError(`a lease request: its TTL is ${show(TTL)}`);
}
