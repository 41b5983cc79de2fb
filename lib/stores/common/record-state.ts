import type { RecordState } from '../../core/contract/index.js';

/**
 * Returns the state of a live record that the caller does not own.
 * @param response the stored JSON, which is used only if the record has no owner
 */
export function recordState(owner: string | null | undefined, fingerprint: string, response: string): RecordState {
  if (owner !== null && owner !== undefined) return { state: 'in-flight', fingerprint };
  return { state: 'completed', fingerprint, response: JSON.parse(response) as unknown };
}
