import { randomFillSync } from 'node:crypto';

const TOKEN_BYTES = 16;
// Fetched in bulk, because the call to the random source dominates the cost of a token.
const pool = Buffer.alloc(TOKEN_BYTES * 256);
let next = pool.length;

export function ownerToken(): string {
  if (next === pool.length) {
    randomFillSync(pool);
    next = 0;
  }
  return pool.toString('hex', next, (next += TOKEN_BYTES));
}
