import { locksOn, sleep } from './support.mjs';

const TTL = 1_500;

/**
 * DEL does not check the owner: a late holder deletes its successor's lock, and a third caller runs alongside the
 * successor.
 */
export default async function bareDelete({ url, client }) {
  await client.set('lock:wrong', 'late', 'PX', TTL, 'NX');
  await sleep(1.5 * TTL); // the work outlasts the ttl
  await client.set('lock:wrong', 'next', 'PX', 50 * TTL, 'NX');
  await client.del('lock:wrong'); // deletes the successor's lock
  const third = await client.set('lock:wrong', 'third', 'PX', TTL, 'NX');
  const wrong = { holders: third === 'OK' ? ['next', 'third'] : ['next'] };

  const apps = await Promise.all([locksOn(url), locksOn(url), locksOn(url)]);
  const [late, next, other] = apps.map(({ locks }) => locks);
  const lock = await late.acquire('right', { ttl: `${TTL}ms`, renew: false });
  await sleep(1.5 * TTL);
  const held = await next.acquire('right');
  await lock.release(); // checks the owner token, so the successor keeps its lock
  const right = { holders: (await other.tryAcquire('right')) === null ? ['next'] : ['next', 'third'] };
  await held.release();
  await Promise.all(apps.map(({ close }) => close()));
  return { wrong, right };
}
