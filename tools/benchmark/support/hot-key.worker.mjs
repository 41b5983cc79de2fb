import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import { contestants } from '../contestants/index.mjs';

const opened = {};

async function open({ names, context }) {
  for (const name of names) {
    const { withLock } = await contestants[name](context);
    opened[name] = withLock;
    // Connections and code are warm when the clock starts.
    const until = performance.now() + 100;
    while (performance.now() < until) await withLock(`warm:${process.pid}`, async () => undefined);
  }
}

/** `waiters` callers want the key until the time is up. Who waits at that moment leaves when its turn comes, and does not count. */
async function takeTurns({ name, start, seconds, waiters, hold }) {
  const origin = BigInt(start);
  const now = () => Number(process.hrtime.bigint() - origin) / 1e6;
  await setTimeout(Math.max(0, -now()));
  const processor = process.cpuUsage();
  const turn = { over: false, hold, now, withLock: opened[name] };
  const reports = Array.from({ length: waiters }, () => ({ holds: [], waits: [], waitingSince: null }));
  const done = Promise.all(reports.map((report) => wait(report, turn)));
  await setTimeout(seconds * 1000);
  turn.over = true;
  const { user, system } = process.cpuUsage(processor);
  const result = structuredClone(reports);
  await done;
  return { waiters: result, processor: user + system };
}

async function wait(report, turn) {
  while (!turn.over) {
    report.waitingSince = turn.now();
    await turn.withLock('hot', async () => {
      if (turn.over) return;
      const from = turn.now();
      report.waits.push(from - report.waitingSince);
      report.waitingSince = null;
      if (turn.hold > 0) await setTimeout(turn.hold);
      report.holds.push([from, turn.now()]);
    });
  }
}

process.once('disconnect', () => process.exit());
try {
  await open((await once(process, 'message'))[0]);
  process.on('message', (order) =>
    takeTurns(order).then(
      (report) => process.send(report),
      (error) => process.send({ error: error.stack }),
    ),
  );
  process.send({ ready: true });
} catch (error) {
  process.send({ error: error.stack });
}
