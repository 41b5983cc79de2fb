import { REDIS_LOCKS } from '../contestants/redis-locks.mjs';
import { redisMeter } from '../support/redis-meter.mjs';
import { uncontended } from '../support/uncontended.mjs';

export { printUncontended as print } from '../support/uncontended.table.mjs';

export const title = 'Redis: taking a free key and releasing it';
export const oneCaller = true;

const names = ['bare pair', 'bare pair with a token', 'the scripts of ours alone', ...REDIS_LOCKS];

// With 25 rounds, the ratio of one run differs from that of the next by a tenth.
export const run = (context) => uncontended(names, context, { rounds: 75, meter: redisMeter });
