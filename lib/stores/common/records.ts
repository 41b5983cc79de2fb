import type { RecordState } from '../../core/contract/index.js';
import { isObject, optionError } from '../../core/options/index.js';

/**
 * Returns the state of a live record that the caller does not own.
 * @param response the stored JSON, which is used only if the record has no owner
 */
export function recordState(owner: string | null | undefined, fingerprint: string, response: string): RecordState {
  if (owner !== null && owner !== undefined) return { state: 'in-flight', fingerprint };
  return { state: 'completed', fingerprint, response: JSON.parse(response) as unknown };
}

/** The options of lock stores that record stores do not take. */
const LOCK_ONLY = ['mode', 'keepAlive', 'pollInterval', 'reservationTtl', 'waitReplicas'];

/**
 * Prepares the options of a record store for the validation of the backend's lock store.
 *
 * @param defaults the defaults that differ from those of the lock store
 * @throws LockOptionsError for an option of the lock store alone
 */
export function recordOptions<Options extends object>(
  given: Options,
  callSite: string,
  defaults: Partial<Options>,
): Options {
  if (!isObject(given)) return given;
  const entries = Object.entries({ ...given }).filter(([, value]) => value !== undefined);
  const [unused] = entries.find(([name]) => LOCK_ONLY.includes(name)) ?? [];
  if (unused !== undefined)
    throw optionError(callSite, `${unused} is an option of the lock store, but not of records. Remove it`);
  return { ...defaults, ...Object.fromEntries(entries) } as Options;
}
