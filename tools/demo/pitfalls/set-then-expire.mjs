import { Redis } from 'ioredis';
import { inProcess, locksOn } from './support.mjs';

const TTL = 2_000;

/** SETNX and EXPIRE are two commands. A process that crashes between them leaves a lock that never expires. */
export default async function setThenExpire({ url, client }) {
  await inProcess(import.meta.url, 'dieBetween', url);
  const wrong = {
    lockedForever: (await client.setnx('lock:wrong', 'other')) === 0 && (await client.ttl('lock:wrong')) === -1,
  };

  await inProcess(import.meta.url, 'dieWithLock', url);
  const { locks, close } = await locksOn(url);
  const lock = await locks.tryAcquire('right', { wait: '30s' });
  await lock?.release();
  await close();
  return { wrong, right: { lockedForever: lock === null } };
}

export async function dieBetween(url) {
  await new Redis(url).setnx('lock:wrong', 'me');
  process.kill(process.pid, 'SIGKILL'); // crashes before redis.expire('lock:wrong', 2)
}

export async function dieWithLock(url) {
  const { locks } = await locksOn(url);
  await locks.acquire('right', { ttl: TTL });
  process.kill(process.pid, 'SIGKILL');
}
