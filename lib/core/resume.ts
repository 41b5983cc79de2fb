import { EXCLUSIVE } from './contract/index.js';
import type { Lock } from './engine/lock.js';
import { decodeHandle, detachedOwner } from './engine/transfer.js';
import { checkKeys } from './keys/index.js';
import type { LockRuntime } from './lock-runtime.js';
import { checkTemplates, type AcquireOptions } from './options/index.js';

/** The options of a resumed lock. The defaults are those of the module, not those of the lock that was detached. */
export type ResumeOptions = Pick<AcquireOptions, 'ttl' | 'renew' | 'maxHold' | 'template'>;

const PLACE = 'resume()';
const OPTION_NAMES: readonly (keyof ResumeOptions)[] = ['ttl', 'renew', 'maxHold', 'template'];

/** Validates a handle and its options, and takes over the lock. */
export async function resume(runtime: LockRuntime, handle: string, given: ResumeOptions | undefined): Promise<Lock> {
  const { store, keys, secrets } = decodeHandle(handle, PLACE);
  const options = { ...runtime.resolve(given, PLACE, OPTION_NAMES), store, mode: EXCLUSIVE, minHold: 0 };
  const call = {
    backend: runtime.backendFor(options, PLACE),
    keys: checkKeys(keys, PLACE),
    options,
    template: checkTemplates(options.template, keys, PLACE),
  };
  return runtime.engine.resume(call, secrets.map(detachedOwner));
}
