// Reads the bundles in dist.
import { describe, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import ts from 'typescript';
import { ENTRY_POINTS, STORE_ENTRY_POINTS } from '../../scripts/entry-points.mjs';

/** The entry points that may load each optional peer. Any may load Nest's transports, when a handler needs them. */
const USERS_OF_PEERS = {
  ioredis: ['redis', 'redlock'],
  redis: ['redis', 'redlock'],
  pg: ['postgres'],
  mysql2: ['mysql'],
  'better-sqlite3': ['sqlite'],
  mongodb: ['mongodb'],
  mongoose: ['mongodb'],
  etcd3: ['etcd'],
  'node-zookeeper-client': ['zookeeper'],
  '@opentelemetry/api': ['opentelemetry'],
  '@nestjs/terminus': ['terminus'],
};

const read = (file: string) => readFileSync(file, 'utf8');
const SOURCES = JSON.parse(read('dist/sources.json')) as Record<string, string[]>;
const sourcesOf = (bundle: string) => SOURCES[bundle]!;

describe.each(['dist/esm', 'dist/cjs'])('%s', (folder) => {
  const bundles = filesIn(folder, '.js');
  const sources = bundles.flatMap(sourcesOf);
  const loaded = new Map(ENTRY_POINTS.map(({ name }) => [name, [...importsOf(`${folder}/${name}.js`)]]));
  const loadedBy = (entry: string) => loaded.get(entry) ?? [];
  const sourcesLoadedBy = (entry: string) =>
    loadedBy(entry)
      .filter((id) => bundles.includes(id))
      .flatMap(sourcesOf);

  test('contains each module once, and only modules of lib', () => {
    expect(sources).toContain('lib/lock.service.ts');
    expect(sources.filter((source, index) => sources.indexOf(source) !== index)).toEqual([]);
    expect(sources.filter((source) => !source.startsWith('lib/'))).toEqual([]);
  });

  test('keeps the name of every class, exported or not', () => {
    const declared = sources.flatMap(classNamesIn);
    const bundled = bundles.flatMap(classNamesIn);
    expect(bundled).toContain('LockService');
    expect(bundled.filter((name) => !declared.includes(name))).toEqual([]);
  });

  test.each(Object.entries(USERS_OF_PEERS))('imports %s only from %j', (peer, users) => {
    const importers = ENTRY_POINTS.map(({ name }) => name).filter((name) => loadedBy(name).includes(peer));
    expect(importers).toEqual(users);
  });

  test('the root entry loads no store and no feature', () => {
    expect(
      sourcesLoadedBy('index').filter(
        (source) => !/^lib\/(core\/|instrumentation\/|jobs\/|nest\/|sql-access\/|utils\/|[^/]+$)/.test(source),
      ),
    ).toEqual([]);
  });

  test.each(STORE_ENTRY_POINTS)('$name loads neither the engine nor another store', ({ name }) => {
    const others = STORE_ENTRY_POINTS.filter((store) => store.name !== name).map(({ source }) => `${dirname(source)}/`);
    const foreign = ['lib/core/engine/', 'lib/instrumentation/', 'lib/nest/', ...others];
    expect(sourcesLoadedBy(name).filter((source) => foreign.some((path) => source.startsWith(path)))).toEqual([]);
  });

  test('the declarations have docstrings, and no internal members', () => {
    const declarations = filesIn(folder, '.d.ts').map(read).join('\n');
    expect(declarations).toMatch(/\*\/\s+declare class LockService\b/);
    expect(declarations).not.toContain('@internal');
  });
});

test.each([
  ['sqlite', { filename: '/missing/locks.db', driver: 'better-sqlite3' }],
  ['redis', { url: 'redis://127.0.0.1:1', connectTimeout: '50ms' }],
  ['postgres', { connection: 'postgres://127.0.0.1:1/locks' }],
  ['mysql', { connection: 'mysql://127.0.0.1:1/locks' }],
  ['mongodb', { url: 'mongodb://127.0.0.1:1/locks', connectTimeout: '50ms' }],
  ['etcd', { hosts: 'http://127.0.0.1:1', connectTimeout: '50ms' }],
  ['zookeeper', { connectionString: '127.0.0.1:1', connectTimeout: '50ms' }],
])('the CommonJS build of %s loads its client, and fails only to connect', (name, options) => {
  const script = `
    const store = require('./dist/cjs/${name}.js').${name}Store(${JSON.stringify(options)});
    setInterval(() => {}, 1000);
    store.open().catch((error) => { console.log(error.name); process.exit(); });`;
  const { stdout } = spawnSync(process.execPath, ['--input-type=commonjs', '-e', script], {
    encoding: 'utf8',
    timeout: 30_000,
  });
  expect(stdout.trim()).toBe('LockStoreError');
});

function filesIn(folder: string, extension: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith(extension))
    .map((name) => join(folder, name));
}

/** Returns `file`, and every file and package that it may load, directly or not. */
function importsOf(file: string, found = new Set<string>()): Set<string> {
  if (found.has(file)) return found;
  found.add(file);
  for (const { fileName: id } of ts.preProcessFile(read(file), true, true).importedFiles) {
    if (id.startsWith('.')) importsOf(join(dirname(file), id), found);
    else found.add(id);
  }
  return found;
}

/** Returns the `name` that each class has at run time. An anonymous class takes that of its variable. */
function classNamesIn(file: string): string[] {
  const names: string[] = [];
  const visit = (node: ts.Node): void => {
    const name = ts.isClassLike(node) ? ts.getNameOfDeclaration(node) : undefined;
    if (name) names.push(name.getText());
    node.forEachChild(visit);
  };
  visit(ts.createSourceFile(file, read(file), ts.ScriptTarget.Latest, true));
  return names;
}
