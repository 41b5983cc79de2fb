import { expect, it, jest } from '@jest/globals';
import { createLockService } from '../../../lib/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { newOwner } from '../../support/stores/requests.js';
import { onEveryStore } from './every-store.js';

const cleanUps = useCleanUps();

await onEveryStore((name, create) => {
  // Their claims end with a session, so they refuse jobs by default.
  if (name === 'etcd' || name === 'ZooKeeper') return;
  const inspections = ['Redis', 'PostgreSQL', 'MySQL', 'SQLite', 'MongoDB'].includes(name) ? 0 : 1;
  it(`on ${name}, the loser of a tick names the winner after ${inspections} inspections`, async () => {
    const store = create();
    const start = async (options: { store: typeof store; instance: string }) => {
      const locks = await createLockService({ ...options, logger: false });
      cleanUps.push(() => locks.close());
      return locks;
    };
    const [winner, loser] = [await start({ store: create(), instance: 'a' }), await start({ store, instance: 'b' })];
    const [job, tick] = [newOwner(), new Date()];
    const skipped = jest.fn();
    loser.on('jobSkipped', skipped);
    expect(await winner.runJob(job, { tick }, () => 'ran')).toBe('ran');

    const inspect = jest.spyOn(store, 'inspect');
    expect(await loser.runJob(job, { tick }, () => 'ran')).toBeUndefined();
    expect(skipped).toHaveBeenCalledWith(expect.objectContaining({ reason: 'claimed', holder: 'a' }));
    expect(inspect).toHaveBeenCalledTimes(inspections);
  });
});
