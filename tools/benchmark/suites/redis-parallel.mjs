import { REDIS_LOCKS } from '../contestants/redis-locks.mjs';
import { redisMeter } from '../support/redis-meter.mjs';
import { uncontended } from '../support/uncontended.mjs';
import { printParallel } from '../support/uncontended.table.mjs';

export const title = 'Redis: many callers at once, each with a free key of its own';
export const oneCaller = true;

// It opens a connection for each call.
const names = ['bare pair', ...REDIS_LOCKS.filter((name) => name !== 'effect-distributed-lock')];

export async function run(context) {
  const results = {};
  for (const inFlight of [64, 256])
    results[inFlight] = await uncontended(names, context, { inFlight, meter: redisMeter });
  return results;
}

export const print = (results) => Object.values(results).map(printParallel).join('\n\n');
