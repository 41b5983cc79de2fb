// The stores use the driver that Mongoose has brought.
import { rmSync, writeFileSync } from 'node:fs';
import { afterAll, describe, expect, jest, test } from '@jest/globals';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { testMongoose } from './mongoose.js';
import { pinned, run, TIMEOUT_MS, useSandbox } from '../project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();
const server = await MongodbServer.start();
afterAll(() => server.stop());

testMongoose([12], sandbox, server);

describe('beside another version of mongodb', () => {
  const project = () => sandbox.path('nest-11');

  async function install(...packages: string[]): Promise<void> {
    rmSync(project(), { recursive: true, force: true });
    await sandbox.createProject(11, [pinned('jest'), ...packages]);
    writeFileSync(sandbox.path('nest-11/url.txt'), server.url);
  }

  const runSpec = () => run(process.execPath, ['node_modules/jest/bin/jest.js', 'jest.mongodb'], project());

  test('Mongoose 8 supplies the driver under Jest, and in production, which lacks the other', async () => {
    // The version that mongodb-memory-server brings.
    await install('mongoose@8.24.12', pinned('mongodb'));
    await runSpec();
    rmSync(sandbox.path('nest-11/node_modules/mongodb'), { recursive: true });
    await runSpec();
  });

  test('Mongoose 6, whose driver is too old, leaves that to mongodb', async () => {
    await install('mongoose@6.13.15', 'mongodb@6.20.0');
    await runSpec();
    rmSync(sandbox.path('nest-11/node_modules/mongodb'), { recursive: true });
    await expect(runSpec()).rejects.toThrow('Install mongodb 5 or later, or mongoose 7 or later');
  });
});
