// No optional peer is installed: an application must compile without the clients that it does not use.
import { beforeAll, describe, test } from '@jest/globals';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ENTRY_POINTS } from '../../scripts/entry-points.mjs';
import { NEST_MAJORS, pinned, run, SUBPATHS, useSandbox, type NestMajor, type Sandbox } from './project.js';

const MAIN_ENTRY = `
import { LockModule, LockService } from 'nestjs-distributed-lock';
export const run = (locks: LockService): Promise<number> => locks.withLock('order:1', () => 1);
// The application's own declarations must be able to name an inferred type.
export const acquire = (locks: LockService) => locks.acquire('order:1');
// @ts-expect-error a number is not a key, unless the types resolve to any
export const wrong = (locks: LockService) => locks.withLock(1, () => 1);
`;

const ALL_SUBPATHS = `${MAIN_ENTRY}
import { memoryStore } from 'nestjs-distributed-lock/memory';
export const store = memoryStore();
export const imported = LockModule.forRoot({ store });
${SUBPATHS.map((path, index) => `export * as subpath${index} from '${path}';`).join('\n')}
`;

const ZOOKEEPER_CLIENT = `
import { zookeeperStore } from 'nestjs-distributed-lock/zookeeper';
import { ACL, createClient, Id, Permission } from 'node-zookeeper-client';
zookeeperStore({ client: createClient('zk:2181') });
zookeeperStore({ connectionString: 'zk:2181', acl: [new ACL(Permission.ALL, new Id('auth', ''))] });
// @ts-expect-error any object is not a client
zookeeperStore({ client: {} });
`;

const COMPILERS = { 6: 'node_modules/typescript/bin/tsc', 7: 'node_modules/typescript7/bin/tsc' };

interface Setup {
  readonly typescript: keyof typeof COMPILERS;
  readonly file: string;
  readonly module: string;
  readonly moduleResolution: string;
}

const NODENEXT: Setup = { typescript: 7, file: 'app.mts', module: 'nodenext', moduleResolution: 'nodenext' };
const NODE16_CJS: Setup = { typescript: 7, file: 'app.cts', module: 'node16', moduleResolution: 'node16' };

// TypeScript 6 is several times slower, so it checks the declarations of each build only once.
const SETUPS: Setup[] = [
  { typescript: 6, file: 'app.ts', module: 'commonjs', moduleResolution: 'node10' },
  { ...NODENEXT, typescript: 6 },
  NODENEXT,
  { ...NODENEXT, file: 'app.cts' },
  NODE16_CJS,
  { ...NODE16_CJS, file: 'app.mts' },
  { typescript: 7, file: 'app.ts', module: 'esnext', moduleResolution: 'bundler' },
];

/** Defines the tests of the declarations on each of these versions of Nest. */
export function testTypes(majors: readonly NestMajor[]): void {
  const sandbox = useSandbox();
  describe.each([...majors])('Nest %i', (nest) => testOn(nest, sandbox));
}

function testOn(nest: NestMajor, sandbox: Sandbox): void {
  const project = () => sandbox.path(`nest-${nest}`);
  beforeAll(() => sandbox.createProject(nest, ['@types/node', '@types/node-zookeeper-client@latest'].map(pinned)));

  // Nest 12 is ESM only, and node16 does not let a CommonJS file import ESM.
  const setups = SETUPS.filter((setup) => nest < 12 || setup !== NODE16_CJS);

  test.each(setups)('every subpath compiles in $file with $moduleResolution on TypeScript $typescript', (setup) =>
    compile(project(), setup, ALL_SUBPATHS),
  );

  test('the main entry compiles alone', () => compile(project(), NODENEXT, MAIN_ENTRY));

  // What an entry point exports does not depend on the version of Nest.
  if (nest !== NEST_MAJORS.at(-1)) return;

  test.each(ENTRY_POINTS)('an application can declare the options of $specifier as inferred types', (entry) =>
    compile(project(), NODENEXT, copiesOfOptions(entry)),
  );

  // The library has declarations of its own for that client, which hide these from every other test.
  test('the ZooKeeper store accepts a client and ACLs with the types of @types/node-zookeeper-client', () =>
    compile(project(), NODENEXT, ZOOKEEPER_CLIENT));
}

/**
 * Returns a module that copies each options type of an entry point, so that its declarations must name every member.
 */
function copiesOfOptions({ name, specifier }: (typeof ENTRY_POINTS)[number]): string {
  const types = readFileSync(`etc/${name}.api.md`, 'utf8').matchAll(
    /^export (?:interface|type|\{ \w+ as) (\w+Options)\b/gm,
  );
  const copies = [...types].map(
    ([, type]) => `export const copy${type} = (options: entry.${type}) => ({ ...options });`,
  );
  return [`import 'nestjs-distributed-lock';`, `import type * as entry from '${specifier}';`, ...copies].join('\n');
}

async function compile(project: string, { typescript, file, ...resolution }: Setup, source: string): Promise<void> {
  const compilerOptions = {
    // Older than ours on purpose: the declarations must compile with the settings that an application already has.
    target: 'es2022',
    lib: ['es2023', 'esnext.disposable'],
    types: ['node'],
    strict: true,
    noEmit: true,
    declaration: true,
    // Otherwise the library's own declarations are not checked.
    skipLibCheck: false,
    skipDefaultLibCheck: true,
    experimentalDecorators: true,
    ...resolution,
    ...(resolution.moduleResolution === 'node10' && { ignoreDeprecations: '6.0' }),
  };
  const folder = mkdtempSync(join(project, 'types-'));
  writeFileSync(join(folder, file), source);
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: [file] }));
  await run(process.execPath, [COMPILERS[typescript], '-p', folder]);
}
