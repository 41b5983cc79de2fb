import { expect, test } from '@jest/globals';
import type { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { until } from '../../support/time.js';
import { ProcessGroup } from '../process-group.js';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';
import { nestPackages, pinned, type NestMajor, type Sandbox } from '../project.js';

const VERSIONS = {
  10: ['@nestjs/mongoose@10.0.7', 'mongoose@7.8.17'],
  11: ['@nestjs/mongoose@11.0.4', 'mongoose@8.24.12'],
  12: [pinned('@nestjs/mongoose'), pinned('mongoose')],
} as const;

/** Warnings of `cron` 4 about a late timer, and of Nest 10 if it is preempted for 10 ms while it hashes a module. */
const BUSY_MACHINE = /^\[Cron\] Missed|\[ModuleTokenFactory\].*ms to serialize/;

/** Defines the test of an application with Mongoose, on each of these versions of Nest. */
export function testMongoose(majors: readonly NestMajor[], sandbox: Sandbox, server: MongodbServer): void {
  const cleanUps = useCleanUps();

  test.each(majors.map((nest) => [nest, ...VERSIONS[nest]] as const))(
    'Nest %d with %s and %s runs each tick and each callback once in two processes',
    async (nest, integration, orm) => {
      const packages = [integration, orm, ...nestPackages(nest, 'platform-express', 'schedule')];
      await sandbox.createProject(nest, packages);
      const database = `shop${nest}`;
      const env = { ...USER_ENVIRONMENT, MONGODB_URI: `mongodb://${server.host}/${database}` };
      const instances = [1, 2].map(
        () => new ProcessGroup(process.execPath, ['mongoose.mjs'], { cwd: sandbox.path(`nest-${nest}`), env }),
      );
      cleanUps.push(() => Promise.all(instances.map((instance) => instance.stop('SIGKILL'))));
      const lines = () => instances.flatMap(({ log }) => log.split('\n').slice(0, -1));
      const printed = (start: string) =>
        lines().flatMap((line) => (line.startsWith(start) ? line.slice(start.length) : []));
      await until(() => printed('claimed ').length >= 3 || instances.some(({ isClosed }) => isClosed), 60_000);
      expect(lines().filter((line) => !/^(http|ran|claimed)/.test(line) && !BUSY_MACHINE.test(line))).toEqual([]);

      const deliver = async (address: string): Promise<string> => {
        const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"id":"7"}' };
        const response = await fetch(`http://${address}/callback`, init);
        return `${response.status} ${await response.text()}`;
      };
      const addresses = printed('http://');
      const concurrent = await Promise.all([...addresses, ...addresses, ...addresses].map(deliver));
      const responses = new Set([...concurrent, ...(await Promise.all(addresses.map(deliver)))]);
      expect([...responses]).toEqual([expect.stringMatching(/^201 {"shipment":"\w{24}"}$/)]);

      for (const { leader } of instances) leader.stdin.end();
      await Promise.all(instances.map(({ closed }) => closed));
      expect(instances.map(({ leader }) => leader.exitCode)).toEqual([0, 0]);
      const count = async (kind: string) => (await server.command({ count: 'events', query: { kind } }, database))['n'];
      const ticks = printed('ran ');
      expect(ticks).toEqual([...new Set(ticks)]);
      expect(ticks).toEqual(expect.arrayContaining(printed('claimed ')));
      expect([await count('report'), await count('shipment of 7')]).toEqual([ticks.length, 1]);
    },
  );
}
