import { readFileSync } from 'node:fs';

const ESTABLISHED = '01';
const KEEP_ALIVE_TIMER = '02';
const TICKS_PER_SECOND = 100;

/** Returns the seconds until the next TCP keep-alive of each connection to a local port, as Linux reports them. */
export function keepAlivesTo(port: number): number[] {
  const rows = readFileSync('/proc/net/tcp', 'utf8').trim().split('\n').slice(1);
  return rows.flatMap((row) => {
    const [, , remote = '', state, , timer = ''] = row.trim().split(/\s+/);
    if (state !== ESTABLISHED || Number.parseInt(remote.split(':')[1]!, 16) !== port) return [];
    const [kind, ticks = ''] = timer.split(':');
    return kind === KEEP_ALIVE_TIMER ? Number.parseInt(ticks, 16) / TICKS_PER_SECOND : Infinity;
  });
}
