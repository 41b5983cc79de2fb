import { median } from './statistics.mjs';
import { contestants } from '../contestants/index.mjs';
import { figure } from './figure.mjs';
import { afterTurnOf } from './rounds.mjs';

const KEYS = 100;
/** ms before the first round: the more code a contestant has, the longer it takes until all of it is compiled. */
const COMPILING = 1_000;

/**
 * Takes free keys and releases them, each contestant in turn, round by round, so that whatever else the machine does falls on all of
 * them alike. `names[0]` is what the others are compared with.
 *
 * @param inFlight how many callers do so at a time, each with keys of its own
 * @param milliseconds how long a contestant's turn is
 * @param meter tells what the server has done so far
 */
export async function uncontended(names, context, { rounds = 25, milliseconds = 100, inFlight = 1, meter } = {}) {
  if (context.quick) [rounds, milliseconds] = [5, 50];
  const opened = [];
  for (const name of names) opened.push({ name, turns: [], ...(await contestants[name](context)) });
  for (const { withLock } of opened) await oneTurn(withLock, inFlight, COMPILING);
  const server = meter?.(context);
  for (let round = 0; round < rounds; round += 1) {
    for (const { name, withLock, turns } of opened) {
      const before = await server?.read();
      const turn = await oneTurn(withLock, inFlight, milliseconds);
      const after = await server?.read();
      turns.push({ ...turn, server: after && perCall(before, after, turn.calls) });
      await afterTurnOf(name);
    }
  }
  await Promise.all([server, ...opened].map((each) => each?.close()));
  const base = opened[0].turns;
  const results = Object.fromEntries(opened.map(({ name, turns }) => [name, summarize(turns, base)]));
  return { rounds, inFlight, base: names[0], results };
}

async function oneTurn(withLock, inFlight, milliseconds) {
  let calls = 0;
  const processor = process.cpuUsage();
  const start = performance.now();
  const caller = async (_, number) => {
    for (let call = 0; performance.now() - start < milliseconds; call += 1) {
      await withLock(`free:${number}:${call % KEYS}`, async () => undefined);
      calls += 1;
    }
  };
  await Promise.all(Array.from({ length: inFlight }, caller));
  const microseconds = ((performance.now() - start) * 1000) / calls;
  const { user, system } = process.cpuUsage(processor);
  return { calls, microseconds, client: (user + system) / calls };
}

const perCall = (before, after, calls) =>
  Object.fromEntries(Object.keys(after).map((name) => [name, (after[name] - before[name]) / calls]));

function summarize(turns, base) {
  const server = turns[0].server;
  return {
    microseconds: figure(
      turns.map(({ microseconds }) => microseconds),
      'µs',
    ),
    // Each turn with the base's own of the same round.
    ratio: figure(
      turns.map(({ microseconds }, round) => microseconds / base[round].microseconds),
      '×',
    ),
    clientMicroseconds: median(turns.map(({ client }) => client)),
    server:
      server &&
      Object.fromEntries(Object.keys(server).map((name) => [name, median(turns.map(({ server }) => server[name]))])),
  };
}
