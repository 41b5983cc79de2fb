import { locksOn, sleep } from './support.mjs';

const TTL = 1_500;

/** DEL without a look at the owner: a caller who is late deletes the lock of the next one, and a third gets in beside that. */
export default async function bareDelete({ url, client }) {
  await client.set('lock:wrong', 'late', 'PX', TTL, 'NX');
  await sleep(1.5 * TTL); // its work takes longer than its lock
  await client.set('lock:wrong', 'next', 'PX', 50 * TTL, 'NX');
  await client.del('lock:wrong'); // "my" lock
  const third = await client.set('lock:wrong', 'third', 'PX', TTL, 'NX');
  const wrong = { inside: third === 'OK' ? ['next', 'third'] : ['next'] };

  const apps = await Promise.all([locksOn(url), locksOn(url), locksOn(url)]);
  const [late, next, other] = apps.map(({ locks }) => locks);
  const lock = await late.acquire('right', { ttl: TTL, renew: false });
  await sleep(1.5 * TTL);
  const held = await next.acquire('right');
  await lock.release(); // it compares the owner, and finds another one
  const right = { inside: (await other.tryAcquire('right')) === null ? ['next'] : ['next', 'third'] };
  await held.release();
  await Promise.all(apps.map(({ close }) => close()));
  return { wrong, right };
}
