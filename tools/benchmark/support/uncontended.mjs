import { median } from './statistics.mjs';
import { request, startWorker } from './worker.mjs';

const workers = {};

/**
 * Before Node 24, an AsyncLocalStorage slows every promise of its process. So the libraries that use one have a process
 * each.
 */
function workerOf(name) {
  const group = ['ours', 'murlock'].find((library) => name.startsWith(library)) ?? 'others';
  return (workers[group] ??= startWorker(new URL('uncontended.worker.mjs', import.meta.url)));
}

/**
 * Acquires and releases free keys. The contestants take turns, round by round, so that other load on the machine
 * affects all alike.
 *
 * @param names the contestants; the first is the baseline. With ` × 10` after its name, a contestant takes 10 keys in
 *   each call
 * @param inFlight the number of concurrent callers, each with keys of its own
 * @param turnMs the length of a contestant's turn
 * @param warmUpMs the time for each contestant to connect and compile before the first round
 * @returns `{ name, microseconds, ratio }` for each contestant: the time per call, and its ratio to the baseline in the
 *   same round
 */
export async function uncontended(names, context, { rounds, turnMs, warmUpMs, inFlight = 1 }) {
  if (context.quick) [rounds, turnMs, warmUpMs] = [1, 50, 50];
  const call = (command, name, parameters) => request(workerOf(name), command, { name, ...parameters });
  for (const name of names) await call('open', name, { context });
  for (const name of names) await call('turn', name, { inFlight, milliseconds: warmUpMs });
  const turns = Object.fromEntries(names.map((name) => [name, []]));
  for (let round = 0; round < rounds; round += 1) {
    for (const name of names) turns[name].push(await call('turn', name, { inFlight, milliseconds: turnMs }));
  }
  for (const name of names) await call('close', name);
  return names.map((name) => ({
    name,
    microseconds: median(turns[name]),
    ratio: median(turns[name].map((microseconds, round) => microseconds / turns[names[0]][round])),
  }));
}
