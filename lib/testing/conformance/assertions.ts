import assert from 'node:assert/strict';
import type { StoreInspection } from '../../core/contract/index.js';
import { isLockError, type LockErrorCode, type LockErrorsByCode } from '../../core/errors/index.js';

export function assertHolder(
  seen: StoreInspection | undefined,
  owner: string,
  label = 'conformance',
): asserts seen is StoreInspection {
  assert.ok(seen, 'the key should be held');
  const { owner: seenOwner, label: seenLabel } = seen;
  assert.ok(seenOwner !== undefined || seenLabel !== undefined, 'neither the owner nor a label is shown');
  assert.equal(seenOwner ?? owner, owner);
  assert.equal(seenLabel ?? label, label);
}

export async function rejection<C extends LockErrorCode>(
  promise: Promise<unknown>,
  code: C,
): Promise<LockErrorsByCode[C]> {
  const error: unknown = await promise.then(
    (result) => assert.fail(`should have failed with ${code}, but returned ${String(result)}`),
    (reason: unknown) => reason,
  );
  assert.ok(isLockError(error, code), `should be ${code}, is ${String(error)}`);
  return error;
}

export function succeeds(promise: Promise<unknown>): Promise<boolean> {
  return promise.then(
    () => true,
    () => false,
  );
}
