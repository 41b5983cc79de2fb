// One process of a fleet: runs its parent's commands on its own engine. See postgres-fleet.ts.
import { setTimeout as sleep } from 'node:timers/promises';
import { DEFAULT_HAND_OFF } from '../../../../lib/core/engine/holding/hand-off.js';
import type { Hold } from '../../../../lib/core/engine/holding/hold.js';
import { LockEngine } from '../../../../lib/core/engine/lock-engine.js';
import { postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { answerCalls } from '../../../support/workers/answer-calls.js';
import type { Turn } from './postgres-fleet.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';

const store = postgresStore({ ...TIMEOUTS, connection: process.argv[2]! });
const engine = new LockEngine({
  stores: new Map([['default', store]]),
  label: `worker:${process.pid}`,
  handOff: DEFAULT_HAND_OFF,
});
const backend = engine.backend('default', 'worker');
const rest = { renew: true, wait: Infinity, maxHold: Infinity, minHold: 0, maxWaiters: Infinity, handOff: true };

// One clock for all processes of the host, in ms.
const now = () => Number(process.hrtime.bigint() / 1000n) / 1000;

let last: Hold | undefined;

const commands = {
  async hold(key: string, ttl: number): Promise<string> {
    last = await engine.acquire(backend, { ...rest, key, ttl });
    return String(last.fencingToken);
  },

  async holds(): Promise<boolean> {
    return last?.checkHeld() ?? false;
  },

  async crowd(key: string, callers: number, duration: number): Promise<Turn[]> {
    const call = async (): Promise<Turn> => {
      const hold = await engine.acquire(backend, { ...rest, key, ttl: 10_000 });
      const acquired = now();
      await sleep(duration);
      const released = now();
      if (!(await hold.release())) throw new Error('lost its lock');
      return { token: String(hold.fencingToken), acquired, released };
    };
    return Promise.all(Array.from({ length: callers }, call));
  },
};

await engine.open();
answerCalls(commands);
