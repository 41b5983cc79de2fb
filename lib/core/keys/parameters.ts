import { parse, type AnyNode, type Function as FunctionNode, type Pattern } from 'acorn';
import { LockKeyError } from '../errors/index.js';

export type ReadArgument = (args: readonly unknown[]) => unknown;

/** `computed` marks a value that is known only when the function runs, such as a non-constant default. */
type ParameterReader = ReadArgument | 'computed';
export type Parameters = ReadonlyMap<string, ParameterReader>;

type AnyFunction = (...args: never[]) => unknown;
type ParameterLocation = readonly [index: number, callSite: string];

/** The original method of each of this package's wrappers. */
const wrapped = new WeakMap<AnyFunction, AnyFunction>();

/** Lets later decorators read the parameter names of `method` through `wrapper`. */
export function keepParameters(wrapper: AnyFunction, method: AnyFunction): void {
  wrapped.set(wrapper, wrapped.get(method) ?? method);
}

/** Parses the parameter names from a function's source, if that is possible. */
export function parametersOf(method: AnyFunction, callSite: string): Parameters {
  const { params = [] } = parseFunction(method) ?? {};
  return new Map(params.flatMap((pattern, index) => namesIn(pattern, (args) => args[index], [index, callSite])));
}

/**
 * Returns the names at each position, and whether those are all. A wrapper takes a rest parameter or reads `arguments`,
 * and a Proxy has no source.
 */
export function declaredParameters(method: AnyFunction): { readonly names: string[][]; readonly isComplete: boolean } {
  const parsed = parseFunction(method);
  if (parsed === undefined) return { names: [], isComplete: false };
  const positional = parsed.params.filter(({ type }) => type !== 'RestElement');
  return {
    names: positional.map((pattern, index) => namesIn(pattern, 'computed', [index, '']).map(([name]) => name)),
    isComplete: positional.length === parsed.params.length && !readsArguments(parsed.body),
  };
}

/** Returns the path of each name, which survives minifying: `id` is `1.body.id` in `(user, { body: { id } })`. */
export function parameterPaths(method: AnyFunction): ReadonlyMap<string, string> {
  const { params = [] } = parseFunction(method) ?? {};
  return new Map(params.flatMap((pattern, index) => pathsIn(pattern, String(index))));
}

function pathsIn(node: Pattern | null, path: string): (readonly [name: string, path: string])[] {
  switch (node?.type) {
    case 'Identifier':
      return [[node.name, path]];
    case 'AssignmentPattern':
      return pathsIn(node.left, path);
    case 'ArrayPattern':
      return node.elements.flatMap((element, position) => pathsIn(element, `${path}.${position}`));
    case 'ObjectPattern':
      return node.properties.flatMap((entry) =>
        entry.type === 'RestElement' || entry.computed ? [] : pathsIn(entry.value, `${path}.${nameOf(entry.key)}`),
      );
    default:
      return [];
  }
}

function readsArguments(node: AnyNode): boolean {
  if (node.type === 'Identifier') return node.name === 'arguments';
  if (node.type === 'FunctionExpression' || node.type === 'FunctionDeclaration') return false;
  if (node.type === 'MemberExpression' && !node.computed) return readsArguments(node.object);
  if (node.type === 'Property' && !node.computed) return readsArguments(node.value);
  return Object.values(node).flat().filter(isNode).some(readsArguments);
}

function isNode(value: unknown): value is AnyNode {
  return typeof property(value, 'type') === 'string';
}

export function property(value: unknown, name: string): unknown {
  return value === undefined || value === null ? undefined : (value as Record<string, unknown>)[name];
}

// A method's source parses only inside an object literal, and an arrow function's only outside one.
function parseFunction(method: AnyFunction): FunctionNode | undefined {
  const source = String(wrapped.get(method) ?? method);
  for (const text of [`({${source}})`, `(${source})`]) {
    try {
      const program = parse(text, {
        ecmaVersion: 'latest',
        checkPrivateFields: false,
        allowImportExportEverywhere: true,
      });
      return findFunction(program);
    } catch {
      // Tries the next form.
    }
  }
  return undefined;
}

function findFunction(program: AnyNode): FunctionNode | undefined {
  const statement = program.type === 'Program' ? program.body[0] : undefined;
  let node: AnyNode | undefined = statement?.type === 'ExpressionStatement' ? statement.expression : undefined;
  if (node?.type === 'ObjectExpression') {
    const [first] = node.properties;
    node = first?.type === 'Property' ? first.value : undefined;
  }
  return node?.type === 'FunctionExpression' || node?.type === 'ArrowFunctionExpression' ? node : undefined;
}

function namesIn(
  node: Pattern | null,
  read: ParameterReader,
  where: ParameterLocation,
): (readonly [name: string, ParameterReader])[] {
  const part = (take: (value: unknown) => unknown): ParameterReader =>
    read === 'computed' ? read : (args) => take(read(args));
  switch (node?.type) {
    case 'Identifier':
      return [[node.name, read]];
    case 'AssignmentPattern':
      return namesIn(node.left, withDefault(read, node.right), where);
    case 'RestElement':
      return namesIn(node.argument, (args) => args.slice(where[0]), where);
    case 'ArrayPattern':
      return node.elements.flatMap((element, position) => {
        const isRest = element?.type === 'RestElement';
        const item = part((value) => {
          const items = iterable(value, where);
          return isRest ? [...items].slice(position) : itemAt(position, items);
        });
        return namesIn(isRest ? element.argument : element, item, where);
      });
    case 'ObjectPattern':
      return node.properties.flatMap((entry) => {
        if (entry.type === 'RestElement') return namesIn(entry.argument, 'computed', where);
        const name = nameOf(entry.key);
        return namesIn(entry.value, entry.computed ? 'computed' : part((value) => property(value, name)), where);
      });
    default:
      // A hole in an array pattern. A MemberExpression occurs only in assignments.
      return [];
  }
}

/** Reads an element by iterating, as destructuring does. Indexing gives different results for strings and sets. */
function itemAt(position: number, items: Iterable<unknown>): unknown {
  return Iterator.from(items).find((_, index) => index === position);
}

function iterable(value: unknown, [index, callSite]: ParameterLocation): Iterable<unknown> {
  const found = value as Iterable<unknown> | null | undefined;
  if (typeof found?.[Symbol.iterator] !== 'function') return [];
  if (typeof found === 'object' && 'next' in found) {
    throw new LockKeyError(
      `${callSite}: parameter ${index} is an iterator, which can be read only once: deriving the key would consume items that the method needs. ` +
        'Pass an array. Nothing was locked.',
    );
  }
  return found;
}

function nameOf(key: AnyNode): string {
  return key.type === 'Identifier' ? key.name : String((key as { value?: unknown }).value);
}

function withDefault(read: ParameterReader, fallback: AnyNode): ParameterReader {
  const constant = constantOf(fallback);
  if (read === 'computed' || constant === undefined) return 'computed';
  return (args) => {
    const value = read(args);
    return value === undefined ? constant.value : value;
  };
}

function constantOf(node: AnyNode): { readonly value: unknown } | undefined {
  // Coverage instrumentation turns a default into `(counter++, default)`.
  if (node.type === 'SequenceExpression') return constantOf(node.expressions.at(-1) as AnyNode);
  if (node.type === 'TemplateLiteral' && node.expressions.length === 0) return { value: node.quasis[0]?.value.cooked };
  if (node.type === 'Literal') return { value: node.bigint ? BigInt(node.bigint) : node.value };
  if (node.type === 'ObjectExpression' && node.properties.length === 0) return { value: {} };
  if (node.type === 'ArrayExpression' && node.elements.length === 0) return { value: [] };
  if (node.type === 'UnaryExpression' && node.operator === '-') {
    const { value } = constantOf(node.argument) ?? {};
    return typeof value === 'number' || typeof value === 'bigint' ? { value: -value } : undefined;
  }
  return undefined;
}
