// The process of one contestant in heap.mjs.
import { openContestant } from '../contestants/index.mjs';
import { heapUsed } from '../support/heap.mjs';
import { serve } from '../support/worker.mjs';

const CALLS = 2_000;

let locks;

async function open({ contestant, context }) {
  locks = await openContestant(contestant, context);
}

async function measure() {
  const keys = Array.from({ length: CALLS }, (_, index) => `heap:${process.pid}:${index}`);
  const calls = [];
  let releaseAll;
  const released = new Promise((resolve) => (releaseAll = resolve));
  const acquire = (key) =>
    new Promise((acquired) => {
      const body = () => {
        acquired();
        return released;
      };
      calls.push(locks.withLock(key, body));
    });

  const idle = await heapUsed();
  await Promise.all(keys.map(acquire));
  const holding = await heapUsed();
  for (let count = 0; count < CALLS; count += 1) calls.push(locks.withLock(keys[0], () => released, { wait: '1m' }));
  const waiting = await heapUsed();

  releaseAll();
  await Promise.all(calls);
  return { holderBytes: (holding - idle) / CALLS, waiterBytes: (waiting - holding) / CALLS };
}

serve({ open, measure, close: () => locks.close() });
