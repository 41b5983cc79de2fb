import { expect, it } from '@jest/globals';
import { resolve } from 'node:path';
import ts from 'typescript';

/** Parsing the library and its dependencies is most of the work, so all cases share the result. */
const parsed = new Map<string, ts.SourceFile | undefined>();

/** What the compiler says of a use of the decorator, in one text for each problem. */
function problemsOf(use: string, method: string): string[] {
  const path = resolve('test/integration/compiler/example.ts');
  const text = `import { DistributedLock } from '../../../lib/index.js';
    export class Orders { ${use} ${method} }`;
  const { config } = ts.readConfigFile('tsconfig.json', (file) => ts.sys.readFile(file));
  const { options } = ts.parseJsonConfigFileContent({ ...config, include: [], files: ['x.ts'] }, ts.sys, process.cwd());
  const host = ts.createCompilerHost(options);
  const program = ts.createProgram([path], options, {
    ...host,
    fileExists: (file) => file === path || host.fileExists(file),
    readFile: (file) => (file === path ? text : host.readFile(file)),
    getSourceFile: (file, language) => {
      if (file === path) return ts.createSourceFile(file, text, language);
      if (!parsed.has(file)) parsed.set(file, host.getSourceFile(file, language));
      return parsed.get(file);
    },
  });
  const source = program.getSourceFile(path);
  return program
    .getSemanticDiagnostics(source)
    .map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, '\n'));
}

const METHOD = 'async pay(id: string): Promise<number> { return id.length; }';

it.each([
  ["@DistributedLock('order:<id>', { tll: '5s' })", /'tll' does not exist/],
  ["@DistributedLock('order:<id>', { renew: 'no' })", /'string' is not assignable to type 'boolean/],
  ["@DistributedLock('order:<id>', { onContended: 'ignore' })", /"ignore"/],
  ['@DistributedLock((id: string) => id, { ttl: true })', /'true' is not assignable to type 'Duration/],
])('a wrong option of %s is one error, about the option', (use, message) => {
  const problems = problemsOf(use, METHOD);
  expect(problems).toHaveLength(1);
  expect(problems[0]).toMatch(message);
  expect(problems[0]).not.toMatch(/overload/i);
});

it('a method that may not be skipped learns what to declare', () => {
  const [problem, ...others] = problemsOf("@DistributedLock('order:<id>', { onContended: 'skip' })", METHOD);
  expect(problem).toContain('a call may return undefined: declare Promise<… | undefined>');
  expect(others).toEqual([]);
});
