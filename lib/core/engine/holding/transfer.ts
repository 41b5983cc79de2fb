import { hash } from 'node:crypto';
import { BEFORE_CHANGING_STORE } from '../../../utils/pages.js';
import { parseJson } from '../../../utils/parse-json.js';
import type { StoreHold, TransferRequest } from '../../contract/index.js';
import { LockLostError, LockOptionsError, LockUnavailableError } from '../../errors/index.js';
import type { Backend } from '../backend/backend.js';
import { checkedTransfer } from '../backend/reply-validation.js';
import type { EngineContext } from './engine-context.js';

interface DetachedLock {
  readonly store: string;
  /** Sorted. */
  readonly keys: readonly string[];
  /** One for each key. Empty if locking was disabled. */
  readonly secrets: readonly string[];
}

const SECRET = /^[0-9a-f]{32}$/;

/**
 * Returns the owner token of a detached key. It is a hash, because owner tokens can be read from the store: a handle
 * built from one would take the lock from a running holder.
 */
export function detachedOwner(secret: string): string {
  return hash('sha256', secret).slice(0, 32);
}

export function encodeHandle({ store, keys, secrets }: DetachedLock): string {
  return Buffer.from(JSON.stringify([store, keys, secrets])).toString('base64url');
}

export function decodeHandle(handle: unknown, callSite: string): DetachedLock {
  const [store, keys, secrets] = parseArray(handle);
  const isValid =
    typeof store === 'string' &&
    isStringArray(keys) &&
    isStringArray(secrets) &&
    keys.length > 0 &&
    (secrets.length === 0 || secrets.length === keys.length) &&
    secrets.every((secret) => SECRET.test(secret));
  if (isValid) return { store, keys, secrets };
  // The value is not shown, because even a damaged handle contains secrets.
  const given = typeof handle === 'string' ? `a malformed string of ${handle.length} characters` : typeof handle;
  throw new LockOptionsError(`${callSite}: the handle is ${given}, but must be the string from await lock.detach().`);
}

export function requireTransfer({ name, store }: Backend, callSite: string): void {
  if (store.transfer !== undefined) return;
  const { expiry } = store.guarantees;
  const reason = expiry === 'lease' ? 'it does not implement transfer()' : "its locks end with the holder's session";
  throw new LockOptionsError(
    `${callSite}: the store "${name}" (${store.name}) cannot pass a lock to another process, because ${reason}. ` +
      `Use Redis, Redlock, PostgreSQL, MySQL, MongoDB or SQLite. ${BEFORE_CHANGING_STORE}.`,
  );
}

/**
 * Moves a key to a new owner token. Both `detach()` and `resume()` do so: a handle can then be used only once, and no
 * late request of the previous holder can affect the lock.
 */
export async function transfer(
  { label, cleaner }: EngineContext,
  backend: Backend,
  { key, from, owner, ttl }: Omit<TransferRequest, 'label'>,
): Promise<StoreHold> {
  let failure: Error;
  try {
    if (!backend.isOpen) await backend.open();
    const hold = await checkedTransfer(backend.store, { key, from, owner, label, ttl });
    if (hold !== undefined) return hold;
    failure = new LockLostError(key, 'it has expired, was released, or was already resumed');
  } catch (cause) {
    failure = new LockUnavailableError(`"${key}" was not transferred: ${backend.failure(cause)}`, { key, cause });
  }
  // Even a refusal can follow a success, if the client has sent the request twice.
  cleaner.abandon(backend, key, owner, ttl);
  throw failure;
}

function parseArray(handle: unknown): readonly unknown[] {
  if (typeof handle !== 'string') return [];
  const parsed = parseJson(Buffer.from(handle, 'base64url').toString());
  return Array.isArray(parsed) ? parsed : [];
}

function isStringArray(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every((item) => typeof item === 'string');
}
