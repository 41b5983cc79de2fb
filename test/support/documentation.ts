import type { Type } from '@nestjs/common';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path/posix';
import ts from 'typescript';

/** A block of code in the documentation. */
export interface Example {
  /** From the repository's root. */
  readonly file: string;
  /** Of the first line of code. */
  readonly line: number;
  /** `ts`, `sql`, … */
  readonly language: string;
  /** What follows the language, such as `postgres`. */
  readonly info: string;
  readonly code: string;
}

// What is generated from the code is checked there.
const FOLDERS = [
  '.',
  'docs',
  'docs/guides',
  'docs/concepts',
  'docs/stores',
  'docs/reference',
  'docs/zh',
  'sample-app',
  'test',
  'test/faults',
  'test/simulation',
  'tools/demo',
];

/** The pages that people wrote, with their texts. */
export function pages(): readonly { readonly file: string; readonly text: string }[] {
  const files = FOLDERS.flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)));
  const written = files.filter((file) => file.endsWith('.md'));
  return written.map((file) => ({ file, text: readFileSync(file, 'utf8') }));
}

export function examples(...languages: readonly string[]): readonly Example[] {
  return pages()
    .flatMap(blocksOf)
    .filter(({ language }) => languages.includes(language));
}

/** Returns the first TypeScript example that contains `text`, on `page` if one is given. */
export function exampleWith(text: string, page?: string): Example {
  const example = examples('ts').find(({ file, code }) => (page === undefined || file === page) && code.includes(text));
  if (!example) throw new Error(`No example in ${page ?? 'the documentation'} contains "${text}"`);
  return example;
}

export function blocksOf({ file, text }: { readonly file: string; readonly text: string }): Example[] {
  return [...text.matchAll(/^( *)```(\w+) *(.*)\n([^]*?)^ *```$/gm)].map((block) => {
    const [, indent, language, info, code] = block;
    return {
      file,
      line: text.slice(0, block.index).split('\n').length + 1,
      language: language!,
      info: info!,
      code: code!.replaceAll(new RegExp(`^${indent}`, 'gm'), ''),
    };
  });
}

/** Returns a pattern for documented output, in which an ellipsis stands for any text. */
export function outputPattern(documented: string): RegExp {
  return new RegExp(`^${documented.replaceAll(/[\\^$.*+?()[\]{}|]/g, '\\$&').replaceAll('…', '.+')}$`);
}

/** The statements of a block of SQL, without comments and semicolons. */
export function statements(sql: string): readonly string[] {
  // A semicolon within a dollar-quoted function body does not end the statement.
  const parts = sql.replace(/--.*$/gm, '').match(/(?:(\$[a-z]+\$)[^]*?\1|[^;]|;(?! *$))+/gm) ?? [];
  return parts.map((part) => part.trim()).filter((part) => part !== '');
}

const isValid = (code: string): boolean => {
  const { diagnostics = [] } = ts.transpileModule(code, {
    compilerOptions: { target: ts.ScriptTarget.ES2025, experimentalDecorators: true },
    reportDiagnostics: true,
  });
  return diagnostics.length === 0;
};

/** A part of an example that stands for itself. */
export interface Fragment {
  readonly imports: string;
  /** `statements`: the body of `async function example()`; `members`: that of `class Example`. */
  readonly kind: 'statements' | 'members';
  /** Behind so many empty lines that each line has its number in the example. */
  readonly body: string;
}

/**
 * An example as a whole where it is a list of statements or a part of a class, or else each of its paragraphs.
 *
 * @throws Error when a paragraph is neither
 */
export function fragments({ file, line, code }: Example): readonly Fragment[] {
  const imports: string[] = [];
  const blank = (text: string): string => text.replace(/[^\n]/g, '');
  const body = code
    .replace(/^import [^;]*;\n/gm, (text) => {
      imports.push(text.replaceAll('\n', ' '));
      return blank(text);
    })
    // It is in a function here.
    .replace(/^export /gm, '');
  const fragment = (text: string): Fragment | undefined => {
    const kind = (['statements', 'members'] as const).find((kind) => isValid(around({ kind, body: text })));
    return kind && { imports: imports.join(''), kind, body: text };
  };
  const whole = fragment(body);
  if (whole) return [whole];
  let before = '';
  return body.split(/(?<=\n\n)(?! )/).map((paragraph) => {
    const part = fragment(before + paragraph);
    before += blank(paragraph);
    if (part) return part;
    throw new Error(`${file}:${line}: not all of the example is statements or parts of a class:\n${paragraph}`);
  });
}

/** The code with what it needs around it. @param self the type of `this` in statements */
export function around({ kind, body }: Pick<Fragment, 'kind' | 'body'>, self = 'any', base = ''): string {
  return kind === 'members'
    ? `class Example${base && ` extends ${base}`} {${body}}`
    : `async function example(this: ${self}) {${body}}`;
}

/**
 * Makes an example run, with `scope` for what it imports or takes as given.
 *
 * @returns a class that has its members, or a function that runs its statements and resolves to the classes that they
 *   declare
 */
export function runnable(example: Example, scope: Readonly<Record<string, unknown>>): Runnable {
  const [fragment, ...others] = fragments(example);
  if (!fragment || others.length > 0)
    throw new Error(`${example.file}:${example.line}: the example is not in one piece`);
  return compiled(fragment, scope);
}

export type Runnable = ((this: unknown) => Promise<unknown>) | (new () => object);

/** As {@link runnable}, for a part of an example. */
export function compiled(fragment: Fragment, scope: Readonly<Record<string, unknown>>): Runnable {
  const isClass = fragment.kind === 'members';
  const classes = isClass ? [] : [...fragment.body.matchAll(/^(?:abstract )?class (\w+)/gm)].map(([, name]) => name);
  const result = classes.length > 0 ? `\nreturn { ${classes.join(', ')} };` : '';
  const { outputText } = ts.transpileModule(around({ ...fragment, body: fragment.body + result }), {
    compilerOptions: {
      target: ts.ScriptTarget.ES2025,
      module: ts.ModuleKind.ESNext,
      experimentalDecorators: true,
      emitDecoratorMetadata: true,
    },
  });
  const name = isClass ? 'Example' : 'example';
  return new Function(...Object.keys(scope), `${outputText}; return ${name};`)(...Object.values(scope));
}

/**
 * Where names come from that some code imports or exports, but for types: `[name, what it is called there, package]`.
 */
export function importedNames(code: string): readonly (readonly [string, string, string])[] {
  return ts.createSourceFile('x.ts', code, ts.ScriptTarget.ES2025).statements.flatMap((statement) => {
    const isImport = ts.isImportDeclaration(statement);
    if (!isImport && !ts.isExportDeclaration(statement)) return [];
    const from = (statement.moduleSpecifier as ts.StringLiteral | undefined)?.text;
    const clause = isImport ? statement.importClause : statement;
    const isType = /^\s*(im|ex)port type /.test(code.slice(statement.pos, statement.end));
    if (from === undefined || !clause || isType) return [];
    const names = ts.isImportClause(clause) ? clause.namedBindings : clause.exportClause;
    const elements = names && (ts.isNamedImports(names) || ts.isNamedExports(names)) ? [...names.elements] : [];
    const named = elements.filter(({ isTypeOnly }) => !isTypeOnly);
    const whole = ts.isImportClause(clause) && clause.name ? [[clause.name.text, 'default', from] as const] : [];
    return [
      ...whole,
      ...named.map(({ name, propertyName }) => [name.text, (propertyName ?? name).text, from] as const),
    ];
  });
}

/** Imports the names that {@link importedNames} has found, and returns their values by name. */
export async function importAll(names: ReturnType<typeof importedNames>): Promise<Record<string, unknown>> {
  const values: Record<string, unknown> = {};
  for (const [name, original, from] of names)
    values[name] = ((await import(from)) as Record<string, unknown>)[original];
  return values;
}

/** Runs an example with its own imports and what is `given`, and returns the classes that it declares. */
export async function classesOf(example: Example, given: object = {}): Promise<Record<string, Type>> {
  const scope = { ...given, ...(await importAll(importedNames(example.code))) };
  return (runnable(example, scope) as () => Promise<Record<string, Type>>)();
}
