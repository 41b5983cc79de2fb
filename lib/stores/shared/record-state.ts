import type { RecordState } from '../../core/contract/index.js';

/** What a live record of another owner means to a caller. @param response JSON; counts when there is no owner any more */
export function recordState(owner: string | null | undefined, fingerprint: string, response: string): RecordState {
  if (owner !== null && owner !== undefined) return { state: 'in-flight', fingerprint };
  return { state: 'completed', fingerprint, response: JSON.parse(response) as unknown };
}
