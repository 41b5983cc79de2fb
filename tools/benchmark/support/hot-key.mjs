import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { summarize } from './hot-key.summary.mjs';

const worker = fileURLToPath(new URL('hot-key.worker.mjs', import.meta.url));
// From the order to the common start.
const LEAD = 100n;

/**
 * Several processes with several waiters each want one key all the time, and hold it for a while: each contestant in turn, round by
 * round.
 *
 * @param loads `{ waiters, hold, seconds, names }` by name; `names` where not all contestants run
 * @returns for each load how fast the key goes round, and how evenly, by contestant
 */
export async function hotKey(names, context, { processes, rounds = 2, loads }) {
  if (context.quick) rounds = 1;
  const children = Array.from({ length: processes }, () => fork(worker, { stdio: ['ignore', 2, 2, 'ipc'] }));
  const ask = async (message) => {
    const answers = children.map(answer);
    for (const child of children) child.send(message);
    return Promise.all(answers);
  };
  try {
    await ask({ names, context });
    const results = {};
    for (const [title, { names: some = names, ...load }] of Object.entries(loads)) {
      if (context.quick) load.seconds = 1;
      const turns = Object.fromEntries(some.map((name) => [name, []]));
      for (let round = 0; round < rounds; round += 1) {
        for (const name of some) {
          const start = String(process.hrtime.bigint() + LEAD * 1_000_000n);
          turns[name].push(await ask({ name, start, ...load }));
        }
      }
      const summaries = some.map((name) => [name, summarize(turns[name], load.seconds * 1000)]);
      results[title] = { load: { processes, ...load }, results: Object.fromEntries(summaries) };
    }
    return results;
  } finally {
    await Promise.all(children.map(end));
  }
}

async function answer(child) {
  const listening = new AbortController();
  const next = (event) => once(child, event, listening);
  try {
    const [message] = await Promise.race([
      next('message'),
      next('exit').then(() => [{ error: 'a process of the hot key ended' }]),
    ]);
    if (message.error) throw new Error(message.error);
    return message;
  } finally {
    listening.abort();
  }
}

/** It may have processes of its own, which it ends. */
async function end(child) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = once(child, 'exit');
  child.disconnect();
  await ended;
}

/** What must never be: two of our holds at the same time. */
export function overlapsOf(results, where) {
  return Object.values(results).flatMap(({ results }) =>
    Object.entries(results)
      .filter(([name, { overlaps }]) => name.startsWith('ours') && overlaps > 0)
      .map(([, { overlaps }]) => `${overlaps} holds of ours overlapped on ${where}`),
  );
}
