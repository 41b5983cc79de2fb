import { table } from '../../shared/table.mjs';
import { failed, waitsOf, Workers } from '../support/contended.mjs';
import { ms } from '../support/format.mjs';
import { onEachNetwork } from '../support/round-trip.mjs';
import { quantile } from '../support/statistics.mjs';
import { none } from '../support/target.mjs';

export const title = 'Readers in one process, and a writer in another';

const HOLD = 10;
/** Shorter than the run, so that a growing backlog shows as failed calls. */
const WAIT = 1_000;
const READERS = { perSecond: 150, hold: HOLD, options: { mode: 'shared', wait: WAIT } };
const WRITER = { callers: 1, pause: 400, hold: HOLD, options: { wait: WAIT } };
const NAMES = ['ours (redis)', 'ours (postgres)', 'ours (mysql)', 'ours (sqlite)', 'ours (etcd)', 'ours (zookeeper)'];

export async function run(context) {
  const workers = new Workers(2);
  const rows = [];
  for (const [name, network] of onEachNetwork(NAMES, context.networks)) {
    await workers.open(name, { ...context, ...network });
    const [readers, writer] = await workers.run([READERS, WRITER], context.quick ? 450 : 1_500);
    const waits = waitsOf(readers);
    rows.push({
      name,
      roundTrip: network.roundTrip,
      readerWaitMs: { p50: quantile(waits, 0.5), p99: quantile(waits, 0.99) },
      writerWaitMs: quantile(waitsOf(writer), 1),
      calls: readers.length + writer.length,
      failed: failed([...readers, ...writer]).length,
    });
  }
  await workers.stop();
  return { rows, problems: workers.problems };
}

export const print = ({ rows }, render = table) =>
  render(
    [
      `${READERS.perSecond} readers/s, held ${HOLD} ms, wait: ${WAIT} ms`,
      ...['round trip', 'reader wait p50', 'reader wait p99', 'longest writer wait', 'failed', 'target'],
    ],
    rows.map(({ name, roundTrip, readerWaitMs, writerWaitMs, calls, failed }) => [
      name,
      `${roundTrip} ms`,
      ms(readerWaitMs.p50),
      ms(readerWaitMs.p99),
      ms(writerWaitMs),
      `${failed} of ${calls}`,
      none(failed),
    ]),
  );
