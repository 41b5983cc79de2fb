import { locksOn, Room, sleep } from './support.mjs';

const TTL = 2_000;
const WORK = 2 * TTL;

/** A fixed ttl that is shorter than the work: the next one begins beside it. A lock that is renewed lasts as long as its holder works. */
export default async function shortTtl({ url, client }) {
  const wrong = new Room();
  const caller = async () => {
    while (!(await client.set('lock:wrong', 'x', 'PX', TTL, 'NX'))) await sleep(10);
    await wrong.work(WORK);
  };
  const wrongCallers = Promise.all([caller(), caller()]);

  const right = new Room();
  const apps = await Promise.all([locksOn(url), locksOn(url)]);
  await Promise.all(
    apps.map(({ locks }) => locks.withLock('right', { ttl: TTL, wait: '30s' }, () => right.work(WORK))),
  );
  await wrongCallers;
  await Promise.all(apps.map(({ close }) => close()));
  return { wrong: { insideAtOnce: wrong.most }, right: { insideAtOnce: right.most } };
}
