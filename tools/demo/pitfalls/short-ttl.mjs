import { locksOn, CriticalSection, sleep } from './support.mjs';

const TTL = 2_000;
const WORK = 2 * TTL;

/**
 * If the work outlasts a fixed ttl, the next holder starts alongside it. A renewed lock lasts until the work is done.
 */
export default async function shortTtl({ url, client }) {
  const wrong = new CriticalSection();
  const caller = async () => {
    while (!(await client.set('lock:wrong', 'x', 'PX', TTL, 'NX'))) await sleep(10);
    await wrong.work(WORK);
  };
  const wrongCallers = Promise.all([caller(), caller()]);

  const right = new CriticalSection();
  const apps = await Promise.all([locksOn(url), locksOn(url)]);
  await Promise.all(
    apps.map(({ locks }) => locks.withLock('right', { ttl: TTL, wait: '30s' }, () => right.work(WORK))),
  );
  await wrongCallers;
  await Promise.all(apps.map(({ close }) => close()));
  return { wrong: { concurrentHolders: wrong.max }, right: { concurrentHolders: right.max } };
}
