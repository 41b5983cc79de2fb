import type { RecordState } from '../../core/contract/index.js';
import { isObject, optionError } from '../../core/options/index.js';
import { parseJson } from '../../utils/parse-json.js';

/** How long a sweep spares an expired lease, so that the repeat of a crashed call still finds it. */
export const EXPIRED_LEASE_RETENTION_MS = 600_000;

export function acquired(isTakeover: boolean): RecordState {
  return isTakeover ? { state: 'acquired', isTakeover } : { state: 'acquired' };
}

export type LiveRecord = Exclude<RecordState, { readonly state: 'acquired' }>;

/** Returns the state of a live record that the caller does not own. `response` is the stored JSON. */
export function recordState(
  owner: string | null | undefined,
  fingerprint: string,
  response: string | null | undefined,
): LiveRecord {
  if (owner !== null && owner !== undefined) return { state: 'in-flight', fingerprint };
  return { state: 'completed', fingerprint, response: parseJson(response ?? '') };
}

const LOCK_ONLY = ['keepAlive', 'pollInterval', 'reservationTtl'];

/** Validates the options of a record store, which are a subset of those that `read` validates for its lock store. */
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
  // Undefined options are kept, so that an error can name them.
  return read({ ...given, ...defaults, ...Object.fromEntries(entries) }, callSite);
}
