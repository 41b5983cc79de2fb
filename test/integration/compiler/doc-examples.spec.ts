import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import ts from 'typescript';
import { around, examples, fragments, pages, type Example, type Fragment } from '../../support/documentation.js';

// Of packages that have none of their own.
const DECLARATIONS = [
  'lib/stores/coordination/zookeeper/node-zookeeper-client.d.ts',
  'test/support/other-packages.d.ts',
];
const PRELUDE = 'test/support/example-prelude.ts';

const GIVEN_IN_JOBS = 'declare class Bank { settle(order: { until: Date; idempotencyKey: string }): Promise<void> }';

/** What else a page's examples take for granted, by names that may mean something else on another page. */
const GIVEN: Readonly<Record<string, string>> = {
  'docs/reference/lock-service.md': 'declare const dataSource: DataSource;',
  'docs/guides/consumers.md': `declare class AppModule {} declare class Billing {} interface Payment { id: string }
    declare class InvoiceService { issue(payment: Payment): Promise<void> }`,
  'docs/guides/hosted-services.md': `declare const url: string; declare const fetchToken: () => Promise<string>;
    declare const logger: { warn(text: string): void };`,
  'docs/guides/idempotency.md': 'declare const dataSource: DataSource;',
  'docs/zh/idempotency.md': 'declare const dataSource: DataSource;',
  'docs/guides/inspector.md': 'declare class OperatorGuard { canActivate(): boolean }',
  'docs/guides/jobs.md': GIVEN_IN_JOBS,
  'docs/zh/jobs.md': GIVEN_IN_JOBS,
  'docs/guides/migrating.md': `declare const redis: Redis; declare const redlock: import('redlock').default;`,
  'docs/guides/recipes.md': `declare class Catalog { load(sku: string): Promise<string> }
    declare class Mailer { sendCode(userId: number): Promise<void> }
    declare class SmsGateway { send(text: string): Promise<void> }`,
  'docs/guides/transports.md': `declare const grpcErrorOf: (error: Error) => { code: number; message: string };`,
  'docs/guides/observability.md': 'declare const id: number;',
  'docs/safety.md': `declare const lock: Lock; declare const db: Queryable; declare const redis: Redis;
    declare const id: number; declare const url: string; declare class InternalServiceGuard {}`,
  'docs/stores/etcd.md': `import { Etcd3 } from 'etcd3'; declare const hosts: string[]; declare const client: Etcd3;
    declare const locks: LockService;`,
  'docs/stores/redlock.md': `declare const redlock: import('redlock').default;`,
  'docs/stores/zookeeper.md': `import { createClient } from 'node-zookeeper-client'; const client = createClient('');
    declare const locks: LockService; declare const done: (error: unknown) => void;`,
};

/** The pages whose first example is a whole file, which takes nothing for granted. */
const OPENS_WITH_FILE = /^docs\/(guides\/.+|stores\/.+|zh\/(idempotency|jobs|mysql|production|redis))\.md$/;
const all = examples('ts');
const wholeFiles = all
  .filter(({ file }, index) => OPENS_WITH_FILE.test(file) && all[index - 1]?.file !== file)
  // It needs the globals of a test runner. test/package/docs/scaffold.redis.spec.ts compiles it.
  .filter(({ file }) => file !== 'docs/guides/testing.md');

// Those before it are in a test that runs them: test/e2e/testing/testing.spec.ts.
const [tested = ''] = readFileSync('docs/guides/testing.md', 'utf8').split('\n## A test that rolls back');
const parts = all
  .filter((example) => !wholeFiles.includes(example))
  .filter(({ file, code }) => file !== 'docs/guides/testing.md' || !tested.includes(code))
  // It imports another example. test/package/runtime.spec.ts runs it.
  .filter(({ code }) => !code.includes("'./account.service.js'"))
  // sql-libraries.postgres.mysql.spec.ts and prisma8.postgres.spec.ts in test/package compile and run the others.
  .filter(({ file, code }) => file !== 'docs/guides/sql-libraries.md' || code.includes("from 'postgres'"))
  // Excerpts, which test/package/docs/sample.spec.ts compares with their sources.
  .filter(({ file }) => file !== 'sample-app/README.md')
  // Its files import one another. test/package/docs/tutorial.postgres.redis.spec.ts builds them.
  .filter(({ file }) => !file.endsWith('/tutorial.md'));

const preludeNames = ts
  .createSourceFile(PRELUDE, readFileSync(PRELUDE, 'utf8'), ts.ScriptTarget.ES2025)
  .statements.flatMap((statement) => {
    if (ts.isExportDeclaration(statement)) {
      return (statement.exportClause as ts.NamedExports).elements.map(({ name }) => name.text);
    }
    return 'name' in statement ? [(statement.name as ts.Identifier).text] : [];
  });

/** A part of an example as a file, each of its lines where it is in the page. */
function fileOf({ file, line }: Example, fragment: Fragment): string {
  // The Chinese store pages have the same examples as the English ones.
  const given = (GIVEN[file] ?? GIVEN[file.replace('docs/zh/', 'docs/stores/')] ?? '').replaceAll('\n', ' ');
  const used = new Set(`${given} ${fragment.body}`.match(/\b[A-Za-z_]\w+\b/g));
  const imported = new Set(fragment.imports.match(/\b[A-Za-z_]\w+\b/g));
  const names = preludeNames.filter((name) => used.has(name) && !imported.has(name));
  const head = `import { ${['Surroundings', ...names].join(', ')} } from '../${PRELUDE.replace('.ts', '.js')}'; ${given}`;
  const body = around(fragment, 'Surroundings', 'Surroundings');
  return `${'\n'.repeat(line - 2)}${head} ${fragment.imports}\n${body}\nexport {};`;
}

interface Source {
  readonly example: Example;
  readonly text: string;
}

/** Compiles each source as a file, and returns the errors with their places in the pages. */
function problemsOf(sources: readonly Source[], overrides: ts.CompilerOptions): readonly string[] {
  const files = new Map(sources.map((source, index) => [resolve(`test/example.${index}.ts`), source]));
  const { config } = ts.readConfigFile('tsconfig.json', (path) => ts.sys.readFile(path));
  const { options } = ts.parseJsonConfigFileContent({ ...config, include: [], files: ['x.ts'] }, ts.sys, process.cwd());
  const shown = {
    noUnusedLocals: false,
    noUnusedParameters: false,
    noImplicitReturns: false,
    noImplicitOverride: false,
  };
  const checks = { ...options, ...shown, ...overrides };
  const host = ts.createCompilerHost(checks);
  const program = ts.createProgram([...files.keys(), ...DECLARATIONS], checks, {
    ...host,
    fileExists: (path) => files.has(path) || host.fileExists(path),
    readFile: (path) => files.get(path)?.text ?? host.readFile(path),
    getSourceFile: (path, language) => {
      const text = files.get(path)?.text;
      return text === undefined ? host.getSourceFile(path, language) : ts.createSourceFile(path, text, language);
    },
  });
  return [...files].flatMap(([path, { example }]) => {
    const source = program.getSourceFile(path);
    return [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)].map((problem) => {
      const { line } = ts.getLineAndCharacterOfPosition(problem.file!, problem.start!);
      const text = ts.flattenDiagnosticMessageText(problem.messageText, ' ');
      return `${example.file}:${line + 1}: ${text}`;
    });
  });
}

it('the first example of each guide and store page compiles as a file of its own', () => {
  const sources = wholeFiles.map((example) => ({ example, text: '\n'.repeat(example.line - 1) + example.code }));
  // As in a project of `nest new`, where a type in a decorated signature needs `import type`.
  expect(problemsOf(sources, { isolatedModules: true, emitDecoratorMetadata: true })).toEqual([]);
  expect(sources.length).toBeGreaterThan(20);
}, 120_000);

it('each other example of the documentation is valid TypeScript', () => {
  const sources = parts.flatMap((example) =>
    fragments(example).map((part) => ({ example, text: fileOf(example, part) })),
  );
  expect(problemsOf(sources, { isolatedModules: false, emitDecoratorMetadata: false })).toEqual([]);
  expect(sources.length).toBeGreaterThan(40);
}, 120_000);

const guides = pages().filter(({ file }) => /^docs\/(guides\/.+|zh\/(idempotency|jobs|production))\.md$/.test(file));

it.each(guides)('$file opens with code, after at most two sentences and no list or table', ({ text }) => {
  expect(text).toContain('\n```ts\n');
  const introduction = text
    .slice(0, text.indexOf('\n```ts\n'))
    .replaceAll(/^(#.*|\[(中文|English)\]\(.*\))$/gm, '')
    .trim();
  expect(introduction).not.toMatch(/^([-*|>] |\d+\. |```|<)/m);
  const sentences = introduction.replaceAll(/`[^`]*`/g, 'code').split(/(?<=[.!?]\**)\s+|(?<=[。！？])|\n\n/);
  expect(sentences.filter((sentence) => sentence.trim() !== '').slice(2)).toEqual([]);
});
