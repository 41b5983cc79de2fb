import type { StoreInspection } from '../../core/contract/index.js';
import { readBoolean, readNumber } from '../sql/read-value.js';
import type { AskSession } from '../sql/session/session.dialect.js';

/** The setting in which a session says whose it is: the one that every role sees of every other. */
export const LABEL_SETTING = 'application_name';

// NAMEDATALEN less one: PostgreSQL cuts off the rest.
const LONGEST = 63;
// It keeps printable ASCII only. The percent sign is what all else is written with.
const KEPT = /^[ -$&-~]$/;

/** A label as the setting can hold it, cut between two characters. */
function labelSetting(label: string): string {
  let setting = '';
  for (const character of label) {
    const written = KEPT.test(character) ? character : inPercents(character);
    if (setting.length + written.length > LONGEST) break;
    setting += written;
  }
  return setting;
}

export async function setLabel(ask: AskSession, label: string): Promise<void> {
  await ask(`SELECT set_config('${LABEL_SETTING}', $1, false)`, [labelSetting(label)]);
}

/** The `pid` of the session that has a lock, `name` (what its setting was set to), `waiters`, and whether others may have it as well, where they may. */
export type HolderRow = Readonly<Record<string, unknown>>;

export function readHolder({ pid, name, waiters, shared }: HolderRow): StoreInspection {
  const label = typeof name === 'string' && name !== '' ? readLabel(name) : `session ${String(pid)}`;
  const isShared = shared !== undefined && readBoolean(shared, 'shared');
  return { label, waiters: readNumber(waiters, 'waiters'), ...(isShared && { limit: Infinity }) };
}

function inPercents(character: string): string {
  return Buffer.from(character, 'utf8').toString('hex').replaceAll(/../g, '%$&');
}

function readLabel(name: string): string {
  try {
    return decodeURIComponent(name);
  } catch {
    // One that took the lock by other means may have any name.
    return name;
  }
}
