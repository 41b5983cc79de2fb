import { afterAll, expect, it } from '@jest/globals';
import { postgresStore } from '../../../../lib/stores/sql/postgres/index.js';
import { fakeLockService } from '../../../../lib/testing/index.js';
import { PostgresBackend } from '../../../support/stores/postgres-backend.js';

const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

it('keeps more claims than it has connections', async () => {
  const instances = [0, 1].map(() =>
    fakeLockService({ store: postgresStore({ connection: backend.url, maxConnections: 4 }) }),
  );
  const keys = Array.from({ length: 30 }, (_, index) => `job:${index}`).sort();
  const tick = new Date();
  try {
    const results = await Promise.all(
      keys.flatMap((key) => instances.map((locks) => locks.runJob(key, { tick }, () => key))),
    );
    expect(results.filter(Boolean)).toEqual(keys);
    for (const locks of instances) expect(await locks.withLock('free', () => 'done')).toBe('done');
  } finally {
    await Promise.all(instances.map(({ runtime }) => runtime.engine.close(0)));
  }
});
