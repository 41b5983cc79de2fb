// Takes the turns of contestants for uncontended.mjs.
import { contestants } from '../contestants/index.mjs';
import { serve } from './worker.mjs';

const KEYS = 100;

const opened = new Map();

async function open({ name, context }) {
  const [contestant, keys] = name.split(' × ');
  const { withLock, close } = await contestants[contestant](context);
  const withLocks = (key, body) =>
    withLock(
      Array.from({ length: Number(keys) }, (_, index) => `${key}:${index}`),
      body,
    );
  opened.set(name, { withLock: keys === undefined ? withLock : withLocks, close });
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
