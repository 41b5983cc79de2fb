import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import ts from 'typescript';
import { around, examples, fragments, type Example, type Fragment } from '../../support/documentation.js';

// Of packages that have none of their own.
const DECLARATIONS = [
  'lib/stores/coordination/zookeeper/node-zookeeper-client.d.ts',
  'test/support/other-packages.d.ts',
];
const PRELUDE = 'test/support/example-prelude.ts';

/** What else a page's examples take for granted, by names that may mean something else on another page. */
const GIVEN: Readonly<Record<string, string>> = {
  'README.md': 'declare const dataSource: DataSource; declare const id: number; declare const typeOrmOptions: object;',
  'README.zh-CN.md':
    'declare const dataSource: DataSource; declare const id: number; declare const typeOrmOptions: object;',
  'docs/reference/faq.md': 'declare const url: string; declare const connection: string;',
  'docs/reference/lock-service.md': 'declare const dataSource: DataSource;',
  'docs/guides/detach.md': 'declare const job: Job<{ handle: string }>;',
  'docs/guides/hosted-services.md': `declare const url: string; declare const fetchToken: () => Promise<string>;
    declare const logger: { warn(text: string): void };`,
  'docs/guides/idempotency.md': 'declare const dataSource: DataSource; declare const id: number;',
  'docs/guides/migrating.md': `declare const redis: Redis; declare const redlock: import('redlock').default;`,
  'docs/guides/recipes.md': `declare class Catalog { load(sku: string): Promise<string> }
    declare class Mailer { sendCode(userId: number): Promise<void> }`,
  'docs/guides/observability.md': `declare const pager: { page(text: string): void }; declare const locks: LockService;
    declare const id: number; declare const from: number; declare const to: number;`,
  'docs/safety.md': `declare const lock: Lock; declare const db: Queryable; declare const redis: Redis;
    declare const id: number; declare const url: string;`,
  'docs/guides/testing.md': `import type { LockStore } from 'nestjs-distributed-lock';
    declare const myStore: (options: { url: string; commandTimeout?: number }) => LockStore; declare const url: string;
    declare const server: { stop(): void; continue(): void };`,
  'docs/guides/transactions.md': `declare const dataSource: DataSource; declare const id: number; declare const amount: number;`,
  'docs/stores/etcd.md': `import { Etcd3 } from 'etcd3'; declare const hosts: string[]; declare const client: Etcd3;
    declare const locks: LockService;`,
  'docs/stores/redis.md': 'declare const sentinels: { host: string; port: number }[];',
  'docs/stores/redlock.md': `declare const redlock: import('redlock').default;`,
  'docs/stores/zookeeper.md': `import { createClient } from 'node-zookeeper-client'; const client = createClient('');
    declare const locks: LockService; declare const done: (error: unknown) => void;`,
};

// Those before it are in a test that runs them: test/e2e/testing.spec.ts.
const [tested = ''] = readFileSync('docs/guides/testing.md', 'utf8').split('\n## A store of your own');
const checked = examples('ts')
  .filter(({ file, code }) => file !== 'docs/guides/testing.md' || !tested.includes(code))
  // Its files import one another. test/package/tutorial.postgres.redis.spec.ts builds them.
  .filter(({ file }) => !file.endsWith('/tutorial.md'));

/** The pages whose first example is a whole file, which takes nothing for granted. */
const OPENS_WITH_FILE = /^docs\/(stores\/.+|(guides|zh)\/(hosted-services|mysql|production|redis|sql-libraries))\.md$/;
const isWholeFile = (example: Example): boolean =>
  OPENS_WITH_FILE.test(example.file) && checked.find(({ file }) => file === example.file) === example;

const preludeNames = ts
  .createSourceFile(PRELUDE, readFileSync(PRELUDE, 'utf8'), ts.ScriptTarget.ES2022)
  .statements.flatMap((statement) => {
    if (ts.isExportDeclaration(statement)) {
      return (statement.exportClause as ts.NamedExports).elements.map(({ name }) => name.text);
    }
    return 'name' in statement ? [(statement.name as ts.Identifier).text] : [];
  });

/** A part of an example as a file, each of its lines where it is in the page. */
function fileOf({ file, line }: Example, fragment: Fragment): string {
  // The Chinese store pages have the same examples as the English ones.
  const given = (GIVEN[file.replace('docs/zh/', 'docs/stores/')] ?? '').replaceAll('\n', ' ');
  const used = new Set(`${given} ${fragment.body}`.match(/\b[A-Za-z_]\w+\b/g));
  const imported = new Set(fragment.imports.match(/\b[A-Za-z_]\w+\b/g));
  const names = preludeNames.filter((name) => used.has(name) && !imported.has(name));
  const head = `import { ${['Surroundings', ...names].join(', ')} } from '../${PRELUDE.replace('.ts', '.js')}'; ${given}`;
  const body = around(fragment, 'Surroundings', 'Surroundings');
  return `${'\n'.repeat(line - 2)}${head} ${fragment.imports}\n${body}\nexport {};`;
}

it('each example of the documentation is valid TypeScript', () => {
  const files = new Map<string, string>();
  const pageOf = new Map<string, string>();
  for (const example of checked) {
    fragments(example).forEach((fragment, part) => {
      const path = resolve(`test/${example.file.replaceAll('/', '.')}.${example.line}.${part}.ts`);
      files.set(path, isWholeFile(example) ? '\n'.repeat(example.line - 1) + example.code : fileOf(example, fragment));
      pageOf.set(path, example.file);
    });
  }
  const { config } = ts.readConfigFile('tsconfig.json', (path) => ts.sys.readFile(path));
  const { options } = ts.parseJsonConfigFileContent({ ...config, include: [], files: ['x.ts'] }, ts.sys, process.cwd());
  const shown = {
    noUnusedLocals: false,
    noUnusedParameters: false,
    noImplicitReturns: false,
    noImplicitOverride: false,
  };
  const checks = { ...options, ...shown, isolatedModules: false, emitDecoratorMetadata: false };
  const host = ts.createCompilerHost(checks);
  const program = ts.createProgram([...files.keys(), ...DECLARATIONS], checks, {
    ...host,
    fileExists: (path) => files.has(path) || host.fileExists(path),
    readFile: (path) => files.get(path) ?? host.readFile(path),
    getSourceFile: (path, language) => {
      const text = files.get(path);
      return text === undefined ? host.getSourceFile(path, language) : ts.createSourceFile(path, text, language);
    },
  });
  const problems = [...files.keys()].flatMap((path) => {
    const source = program.getSourceFile(path);
    return [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)].map((problem) => {
      const { line } = ts.getLineAndCharacterOfPosition(problem.file!, problem.start!);
      const text = ts.flattenDiagnosticMessageText(problem.messageText, ' ');
      return `${pageOf.get(path)}:${line + 1}: ${text}`;
    });
  });
  expect(problems).toEqual([]);
  expect(files.size).toBeGreaterThan(40);
}, 120_000);
