import type { StoreInspection } from '../../../core/contract/index.js';
import { readBoolean, readNumber } from '../../../sql/read-value.js';
import type { SessionQuery } from '../session/session-dialect.js';

/** The setting that stores the holder's label. Unlike most session data, it is visible to every role. */
export const LABEL_SETTING = 'application_name';

// NAMEDATALEN - 1: PostgreSQL truncates longer values.
const MAX_LABEL_BYTES = 63;
// PostgreSQL keeps only printable ASCII. All other characters, and the percent sign itself, are percent-encoded.
const UNESCAPED = /^[ -$&-~]$/;

/** Percent-encodes a label, and truncates it at a character boundary to fit the setting. */
function labelSetting(label: string): string {
  let setting = '';
  for (const character of label) {
    const written = UNESCAPED.test(character) ? character : percentEncode(character);
    if (setting.length + written.length > MAX_LABEL_BYTES) break;
    setting += written;
  }
  return setting;
}

export async function setLabel(query: SessionQuery, label: string): Promise<void> {
  await query(`SELECT set_config('${LABEL_SETTING}', $1, false)`, [labelSetting(label)]);
}

/**
 * A session that holds a lock, with the columns `pid`, `name` (its label), `waiters` and, for advisory locks, `shared`.
 */
export type HolderRow = Readonly<Record<string, unknown>>;

export function readHolder({ pid, name, waiters, shared }: HolderRow): StoreInspection {
  const label = typeof name === 'string' && name !== '' ? readLabel(name) : `session ${String(pid)}`;
  const isShared = shared !== undefined && readBoolean(shared, 'shared');
  return { label, waiters: readNumber(waiters, 'waiters'), ...(isShared && { limit: Infinity }) };
}

function percentEncode(character: string): string {
  return Buffer.from(character, 'utf8').toString('hex').replaceAll(/../g, '%$&');
}

function readLabel(name: string): string {
  try {
    return decodeURIComponent(name);
  } catch {
    // A session of another application may have a name that is not valid percent-encoding.
    return name;
  }
}
