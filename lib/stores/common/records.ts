import type { RecordState } from '../../core/contract/index.js';
import { isObject, optionError } from '../../core/options/index.js';
import { parseJson } from '../../utils/parse-json.js';

/** How long a sweep spares an expired lease, so that the repeat of a crashed call still finds it. */
export const EXPIRED_LEASE_RETENTION_MS = 600_000;

/** Returns the state of a granted lease. */
export function acquired(isTakeover: boolean): RecordState {
  return isTakeover ? { state: 'acquired', isTakeover } : { state: 'acquired' };
}

/** The state of a record that exists. */
export type LiveRecord = Exclude<RecordState, { readonly state: 'acquired' }>;

/**
 * Returns the state of a live record that the caller does not own.
 * @param response the stored JSON, which is used only if the record has no owner
 */
export function recordState(
  owner: string | null | undefined,
  fingerprint: string,
  response: string | null | undefined,
): LiveRecord {
  if (owner !== null && owner !== undefined) return { state: 'in-flight', fingerprint };
  return { state: 'completed', fingerprint, response: parseJson(response ?? '') };
}

/** The options of lock stores that record stores do not take. */
const LOCK_ONLY = ['keepAlive', 'pollInterval', 'reservationTtl'];

/**
 * Validates the options of a record store. They are a subset of the options of the backend's lock store.
 *
 * @param read validates the options of the lock store
 * @param defaults the defaults that differ from those of the lock store
 * @throws LockOptionsError if an option is invalid, or only the lock store takes it
 */
export function readRecordOptions<Options extends object, Settings>(
  read: (options: Options, callSite: string) => Settings,
  given: Options,
  callSite: string,
  defaults: Partial<Options>,
): Settings {
  if (!isObject(given)) return read(given, callSite);
  const entries = Object.entries(given).filter(([, value]) => value !== undefined);
  const [lockOnly] = entries.find(([name]) => LOCK_ONLY.includes(name)) ?? [];
  if (lockOnly !== undefined)
    throw optionError(callSite, `${lockOnly} is an option of the lock store, but not of records. Remove it`);
  // The options that are undefined are kept, so that an error can name them.
  return read({ ...given, ...defaults, ...Object.fromEntries(entries) }, callSite);
}
