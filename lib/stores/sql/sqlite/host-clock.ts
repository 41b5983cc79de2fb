import { readFileSync } from 'node:fs';
import type { SqliteDatabase } from './sqlite-driver.js';

const WALL = `CAST(ROUND(unixepoch('subsec') * 1000) AS INTEGER)`;
const BOOT_ID = '/proc/sys/kernel/random/boot_id';

/**
 * Returns a clock that all processes of a host share, in ms since 1970. It starts from the wall clock after each boot,
 * and then follows the monotonic clock. Where boots cannot be told apart, as outside Linux or in a container with its
 * own boot id, it is the wall clock. Must be called within a transaction.
 *
 * @param volatile the tables that are emptied after a reboot, because the processes of their rows have ended
 */
export function hostClock(database: SqliteDatabase, clock: string, volatile: readonly string[] = []): () => number {
  const boot = bootId();
  if (boot === undefined) {
    const wall = database.prepare(`SELECT ${WALL} AS now`);
    return () => Number((wall.get({}) as { now: number | bigint }).now);
  }
  const offset = namespaceOffset();
  const uptime = () => Number((monotonic() - offset) / 1_000_000n);
  const find = database.prepare(`SELECT CAST(started_at AS TEXT) AS started FROM "${clock}" WHERE boot = @boot`);
  const started = (): string | undefined => (find.get({ boot }) as { started: string } | undefined)?.started;
  if (started() === undefined) {
    // An empty clock table is no evidence of a reboot, so the file may have live holders.
    if (database.prepare(`SELECT boot FROM "${clock}"`).all({}).length > 0) {
      for (const table of [...volatile, clock]) database.exec(`DELETE FROM "${table}"`);
    }
    database
      .prepare(`INSERT INTO "${clock}" (boot, started_at) VALUES (@boot, ${WALL} - @uptime)`)
      .run({ boot, uptime: uptime() });
  }
  const start = Number(started());
  return () => start + uptime();
}

// Kept, because other processes share the clock, and do not follow a test's fake timers.
let { hrtime } = process;

function monotonic(): bigint {
  // A runner can install its fakes before this module is loaded. Jest and Vitest mark them with `clock`.
  if ('clock' in hrtime) ({ hrtime } = process);
  return hrtime.bigint();
}

function bootId(): string | undefined {
  try {
    // systemd-nspawn mounts a random boot id into each container, so a different id would not imply a reboot.
    if (readFileSync('/proc/self/mountinfo', 'utf8').includes(` ${BOOT_ID} `)) return undefined;
    return readFileSync(BOOT_ID, 'utf8').trim();
  } catch {
    return undefined;
  }
}

/** Returns the offset of this process's time namespace from the host's monotonic clock, in ns. */
function namespaceOffset(): bigint {
  try {
    const offsets = readFileSync('/proc/self/timens_offsets', 'utf8');
    const [, seconds = '0', rest = '0'] = /^monotonic\s+(-?\d+)\s+(\d+)/m.exec(offsets) ?? [];
    return BigInt(seconds) * 1_000_000_000n + BigInt(rest);
  } catch {
    // Kernels before 5.6 have no time namespaces.
    return 0n;
  }
}
