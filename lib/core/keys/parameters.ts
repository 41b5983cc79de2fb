import { parse, type AnyNode, type Function as FunctionNode, type Pattern } from 'acorn';
import { LockKeyError } from '../errors/index.js';

/** Reads one parameter, or a part of one, from the arguments of a call. */
export type ReadArgument = (args: readonly unknown[]) => unknown;

/** `computed`: it has a default value that only the function itself can work out. */
type Reading = ReadArgument | 'computed';
export type Parameters = ReadonlyMap<string, Reading>;

type AnyFunction = (...args: never[]) => unknown;
/** A parameter's position, and where its function is, for messages. */
type Where = readonly [index: number, place: string];

/** The original methods that decorators of ours have replaced. */
const wrapped = new WeakMap<AnyFunction, AnyFunction>();

/** Another decorator finds the parameters of `method` by their names on `wrapper` too. */
export function keepParameters(wrapper: AnyFunction, method: AnyFunction): void {
  wrapped.set(wrapper, wrapped.get(method) ?? method);
}

/** What a function's parameters are called, by its own source text; empty when the names cannot be read. */
export function parametersOf(method: AnyFunction, place: string): Parameters {
  const { params = [] } = parseFunction(String(wrapped.get(method) ?? method)) ?? {};
  return new Map(params.flatMap((pattern, index) => namesIn(pattern, (args) => args[index], [index, place])));
}

export function property(value: unknown, name: string): unknown {
  return value === undefined || value === null ? undefined : (value as Record<string, unknown>)[name];
}

// A method's text is an expression only within an object; an arrow function's only outside of one.
function parseFunction(source: string): FunctionNode | undefined {
  for (const text of [`({${source}})`, `(${source})`]) {
    try {
      const program = parse(text, { ecmaVersion: 'latest', checkPrivateFields: false });
      return findFunction(program);
    } catch {
      // Not of this form.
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

function namesIn(node: Pattern | null, read: Reading, where: Where): (readonly [name: string, Reading])[] {
  const part = (take: (value: unknown) => unknown): Reading =>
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
      // An element that is left out. A MemberExpression occurs in assignments only.
      return [];
  }
}

/** One element as an array pattern gets it: by iterating, which differs from an index with a text or a set. */
function itemAt(position: number, items: Iterable<unknown>): unknown {
  let index = 0;
  for (const item of items) if (index++ === position) return item;
  return undefined;
}

/** @throws LockKeyError for an iterator: what the key reads of it, the method would not get any more */
function iterable(value: unknown, [index, place]: Where): Iterable<unknown> {
  const found = value as Iterable<unknown> | null | undefined;
  if (typeof found?.[Symbol.iterator] !== 'function') return [];
  if (typeof found === 'object' && 'next' in found) {
    throw new LockKeyError(
      `${place}: parameter ${index} is an iterator, which can be read only once: the method would miss what the key has read. ` +
        'Pass an array. Nothing was locked.',
    );
  }
  return found;
}

function nameOf(key: AnyNode): string {
  return key.type === 'Identifier' ? key.name : String((key as { value?: unknown }).value);
}

function withDefault(read: Reading, fallback: AnyNode): Reading {
  const constant = constantOf(fallback);
  if (read === 'computed' || constant === undefined) return 'computed';
  return (args) => {
    const value = read(args);
    return value === undefined ? constant.value : value;
  };
}

/** The value of an expression that is the same at every call. */
function constantOf(node: AnyNode): { readonly value: unknown } | undefined {
  if (node.type === 'Literal') return { value: node.bigint ? BigInt(node.bigint) : node.value };
  if (node.type === 'ObjectExpression' && node.properties.length === 0) return { value: {} };
  if (node.type === 'ArrayExpression' && node.elements.length === 0) return { value: [] };
  if (node.type === 'UnaryExpression' && node.operator === '-') {
    const { value } = constantOf(node.argument) ?? {};
    return typeof value === 'number' || typeof value === 'bigint' ? { value: -value } : undefined;
  }
  return undefined;
}
