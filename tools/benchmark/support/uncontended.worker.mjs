// Takes the turns of contestants for uncontended.mjs.
import { contestants } from '../contestants/index.mjs';
import { serve } from './worker.mjs';

const KEYS = 100;

const opened = new Map();

async function open({ name, context }) {
  opened.set(name, await contestants[name](context));
}

async function close({ name }) {
  await opened.get(name).close();
}

/** Returns the microseconds per call. */
async function turn({ name, inFlight, milliseconds }) {
  const { withLock } = opened.get(name);
  let calls = 0;
  const start = performance.now();
  const caller = async (_, number) => {
    for (let call = 0; performance.now() - start < milliseconds; call += 1) {
      await withLock(`free:${number}:${call % KEYS}`, async () => undefined);
      calls += 1;
    }
  };
  await Promise.all(Array.from({ length: inFlight }, caller));
  return ((performance.now() - start) * 1000) / calls;
}

serve({ open, turn, close });
