// Yarn Plug'n'Play has its own module loader, with its own errors. It refuses every import that a package has not
// declared.
import { beforeAll, describe, expect, jest, test } from '@jest/globals';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import {
  nestPackages,
  npm,
  OPTIONAL_PEERS,
  pinned,
  run,
  SUBPATHS,
  TIMEOUT_MS,
  useSandbox,
} from '../../package/project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();

const BUILDS = ['esm', 'cjs'];
const EXPORTS = JSON.stringify({ subpaths: SUBPATHS, peers: OPTIONAL_PEERS });

let settings: object;

beforeAll(async () => {
  await sandbox.install('yarn', ['@yarnpkg/cli-dist@4.19.0']);
  // Yarn does not read the configuration of npm.
  const registry = (await npm(['config', 'get', 'registry'])).trim();
  settings = {
    npmRegistryServer: registry,
    unsafeHttpWhitelist: [new URL(registry).hostname],
    globalFolder: sandbox.path('yarn', 'global'),
    nodeLinker: 'pnp',
    pnpFallbackMode: 'none',
    enableScripts: false,
    enableTelemetry: false,
  };
});

/** Returns a function that runs Yarn in a project with the tarball, its required peers and `packages`. */
function useProject(folder: string, packages: () => readonly string[]) {
  const yarn = (...args: string[]) =>
    run(
      process.execPath,
      [sandbox.path('yarn/node_modules/@yarnpkg/cli-dist/bin/yarn.js'), ...args],
      sandbox.path(folder),
    );
  beforeAll(async () => {
    cpSync('test/package/consumers', sandbox.path(folder), { recursive: true });
    writeFileSync(sandbox.path(folder, 'package.json'), '{ "private": true }\n');
    // Without a lock file, Yarn would look for a project in the parent folders.
    writeFileSync(sandbox.path(folder, 'yarn.lock'), '');
    writeFileSync(sandbox.path(folder, '.yarnrc.yml'), JSON.stringify(settings));
    const peers = [...nestPackages(11, 'common', 'core'), pinned('reflect-metadata'), pinned('rxjs')];
    await yarn('add', `nestjs-distributed-lock@file:${sandbox.tarball}`, ...peers, ...packages());
  });
  return yarn;
}

describe('without optional peers', () => {
  const yarn = useProject('bare', () => []);

  test.each(['import-all.mjs', 'require-all.cjs'])('%s loads every subpath', async (file) => {
    await yarn('node', file, EXPORTS);
  });

  test.each(BUILDS)('%s: names each client that is missing', async (build) => {
    expect(await yarn('node', 'plug-and-play.cjs', build, 'missing')).toBe('as expected\n');
  });

  test('the command line names the client that is missing', async () => {
    await expect(yarn('nestjs-distributed-lock', 'list', '--url', 'redis://127.0.0.1:1')).rejects.toThrow(
      'Install ioredis or redis',
    );
  });
});

if (hasServer('redis')) {
  describe('with only node-redis', () => {
    const yarn = useProject('node-redis', () => [pinned('redis')]);

    test.each(BUILDS)('%s: a url is enough to lock on the server', async (build) => {
      const server = await sharedRedis();
      try {
        expect(await yarn('node', 'plug-and-play.cjs', build, 'redis', server.url)).toBe('as expected\n');
      } finally {
        await server.stop();
      }
    });
  });
}

if (hasServer('mongodb')) {
  describe.each(['mongoose', 'mongodb'])('with only %s', (name) => {
    const yarn = useProject(name, () => [pinned(name)]);

    test.each(BUILDS)('%s: a url is enough to lock on the server', async (build) => {
      const server = await MongodbServer.start();
      try {
        expect(await yarn('node', 'plug-and-play.cjs', build, 'mongodb', server.url)).toBe('as expected\n');
      } finally {
        await server.stop();
      }
    });
  });
}

describe('with node-redis, and an ioredis that lacks a dependency', () => {
  const yarn = useProject('broken', () => {
    mkdirSync(sandbox.path('ioredis'));
    writeFileSync(sandbox.path('ioredis/package.json'), '{ "name": "ioredis", "version": "6.0.0" }\n');
    writeFileSync(sandbox.path('ioredis/index.js'), "require('denque');\n");
    return [pinned('redis'), `ioredis@file:${sandbox.path('ioredis')}`];
  });

  test.each(BUILDS)('%s: reports the error instead of using the other client', async (build) => {
    expect(await yarn('node', 'plug-and-play.cjs', build, 'broken')).toBe('as expected\n');
  });
});
