import { expect, it } from '@jest/globals';
import { hash } from 'node:crypto';
import { inspect } from 'node:util';
import { DistributedLock, lockKey } from '../../../lib/index.js';
import { fakeLockService, withTestLocks } from '../../../lib/testing/index.js';
import { exampleWith, runnable } from '../../support/documentation.js';

const SECRET = 'a-refresh-token';
const example = exampleWith('sha256', 'docs/reference/keys.md');

/** Returns the error of a contended call, as a logger prints it. */
async function contendedError(code: string): Promise<string> {
  const Service = runnable({ ...example, code }, { hash, DistributedLock, lockKey }) as new () => {
    refresh(token: string): Promise<void>;
  };
  const locks = fakeLockService({ wait: 0 });
  const service = withTestLocks(new Service(), locks);
  const keys: string[] = [];
  locks.on('acquired', ({ key }) => void keys.push(key));
  await service.refresh(SECRET);

  const lock = await locks.acquire(keys[0]!);
  await service.refresh('another token');
  const error = await service.refresh(SECRET).catch((error: unknown) => error);
  await lock.release();
  expect(error).toMatchObject({ code: 'LOCK_CONTENDED' });
  return inspect(error);
}

it('keys.md: a hashed token locks its calls, and stays out of their errors', async () => {
  expect(await contendedError(example.code)).not.toContain(SECRET);
  expect(await contendedError(example.code.replace(/\$\{hash.*\}/, '${token}'))).toContain(SECRET);
});
