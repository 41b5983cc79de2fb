import { isDeepStrictEqual } from 'node:util';
import { section } from '../../utils/pages.js';
import { show, showKey } from '../../utils/show.js';
import { LockKeyError } from '../errors/index.js';
import { refuseForeignPlaceholders, type KeyContext } from './foreign-placeholders.js';
import { checkCount, checkKeys, keyBuilder, refuseEmptySegment } from './lock-key.js';
import { isMisspelt, misspeltError } from './numeric-text.js';
import {
  declaredParameters,
  parameterPaths,
  parametersOf,
  property,
  type Parameters,
  type ReadArgument,
} from './parameters.js';
import { parseTemplate, type Placeholder } from './template.js';

type AnyFunction = (...args: never[]) => unknown;

export interface Call {
  readonly self: unknown;
  readonly args: readonly unknown[];
  readonly request: () => unknown;
  /** Returns whether locking is disabled, so that the key needs no request. */
  readonly isUnlocked?: () => boolean;
}

export type ResolveKeys = (call: Call) => readonly string[];

export type KeySource = string | readonly string[] | ((...args: never[]) => string | readonly string[]);

export interface MethodInfo {
  readonly method: AnyFunction;
  /** The parameter positions, by the names assigned with `@LockKey`. */
  readonly named: ReadonlyMap<string, number>;
  /** The number of parameters, if the compiler has recorded it. */
  readonly arity?: number | undefined;
  /** Returns the recorded type of a parameter, or of its property: `['0', 'id']`. */
  readonly typeAt?: ((path: readonly string[]) => unknown) | undefined;
  /** The position of the parameter that receives the request. */
  readonly requestAt?: number | undefined;
  readonly callSite: string;
  /** Further advice for replacing the template with a key function. */
  readonly withFunction?: string | undefined;
}

/** Creates the function that derives a call's keys. Mistakes that need no call to be detected throw here. */
export function keyResolver(source: KeySource, info: MethodInfo): ResolveKeys {
  if (typeof source === 'function') return functionResolver(source, info);
  const templates: readonly unknown[] = Array.isArray(source) ? source : [source];
  checkCount(templates, info.callSite);
  const parameters = parametersOf(info.method, info.callSite);
  const resolvers = templates.map((template) => templateResolver(template, info, parameters, templates.length > 1));
  const [only] = resolvers;
  if (only !== undefined && resolvers.length === 1) return (call) => [only(call)];
  return (call) => resolvers.map((resolve) => resolve(call));
}

/** Whether a `<ctx.…>` placeholder refers to the request. A parameter named `ctx` takes precedence. */
export function readsRequest(key: unknown, { method, named, callSite }: MethodInfo): boolean {
  const hasPlaceholder = [key].flat().some((template) => typeof template === 'string' && template.includes('<ctx.'));
  return hasPlaceholder && !named.has('ctx') && !parametersOf(method, callSite).has('ctx');
}

export function unreadParameters(template: string, info: MethodInfo): string[] {
  const { method, named, arity, callSite } = info;
  const { names, isComplete } = declaredParameters(method);
  const positionOf = ({ root }: Placeholder): number => {
    if (/^\d+$/.test(root)) return Number(root);
    const position = named.get(root) ?? names.findIndex((each) => each.includes(root));
    // A rest parameter follows all others.
    return position === -1 && parametersOf(method, callSite).has(root) ? names.length : position;
  };
  const read = parseTemplate(template, callSite).placeholders.map(positionOf);
  const length = arity ?? Math.max(method.length, names.length + Number(!isComplete));
  return Array.from({ length }, (_, position) => position)
    .filter((position) => !read.includes(position))
    .map((position) => names[position]?.join(', ') || `<${position}>`);
}

function functionResolver(source: AnyFunction, { arity = 0, typeAt, callSite }: MethodInfo): ResolveKeys {
  const types = Array.from({ length: arity }, (_, position) => typeAt?.([String(position)]));
  const keysOf = (self: unknown, args: readonly unknown[]) => checkKeys(source.apply(self, args as never[]), callSite);
  return ({ self, args }) => {
    const keys = keysOf(self, args);
    for (const [position, type] of types.entries()) {
      const value = args[position];
      if (!isMisspelt(value, type)) continue;
      // The function may ignore or convert the argument. Its keys are then the same for the canonical text.
      const canonical = args.with(position, String(Number(value) || 0));
      if (!isDeepStrictEqual(keys, keysOf(self, canonical)))
        throw misspeltError(`parameter ${position}`, value, callSite);
    }
    return keys;
  };
}

function templateResolver(
  template: unknown,
  info: MethodInfo,
  parameters: Parameters,
  isInList: boolean,
): (call: Call) => string {
  if (typeof template !== 'string') {
    throw new LockKeyError(
      `${info.callSite}: the key is ${show(template)}, but must be a template, a list of them, or a function.`,
    );
  }
  refuseForeignPlaceholders(template, contextOf(template, info, parameters, isInList));
  const { start, placeholders } = parseTemplate(template, info.callSite);
  const literals = [start, ...placeholders.map(({ next }) => next)];
  refuseEmptySegment(literals, info.callSite);
  const parts = placeholders.map((placeholder) => ({
    name: `<${placeholder.text}>`,
    read: withTypeCheck(reader(placeholder, info, parameters), placeholder, info),
    next: placeholder.next,
  }));
  return keyBuilder(start, parts, info.callSite);
}

function contextOf(template: string, info: MethodInfo, parameters: Parameters, isInList: boolean): KeyContext {
  const { callSite, named } = info;
  const count = parameterCount(info);
  const names = [...new Set([...named.keys(), ...usableNames(info, parameters)])];
  const advise = (path: string): string => {
    if (/^(this|ctx)\./.test(path)) return `Write <${path}> for its value.`;
    if (count === 0) return `For a property of the instance, write <this.${path || 'property'}>.`;
    const written = (suffix: string) => (names.length > 0 ? names : ['input']).map((name) => `<${name}${suffix}>`);
    return (
      (names.length > 0 ? '' : "Mark the parameter with @LockKey('input'). ") +
      `Write ${written(`.${path || 'id'}`).join(' or ')} for a property, or ${written('').join(' or ')} for the parameter itself.`
    );
  };
  const keyFunction =
    template.includes('<') || isInList
      ? `a function that builds the same ${isInList ? 'list of keys' : 'text'} with lockKey`
      : `a function, which keeps the key: () => ${showKey(template)}`;
  return {
    names: [...names, ...Array.from({ length: count }, (_, position) => String(position))],
    allowsTag: () => count === 0,
    advise,
    literally: `pass ${keyFunction}${info.withFunction ?? ''}`,
    callSite,
  };
}

/** Without the compiler's count, a method with hidden names is taken to have at least one parameter. */
function parameterCount({ method, arity }: MethodInfo): number {
  if (arity !== undefined) return arity;
  const { names, isComplete } = declaredParameters(method);
  return Math.max(names.length, method.length, isComplete ? 0 : 1);
}

/** Whether a minifier may have given this name to another parameter. A minifier leaves no long names. */
function mayBeMinified(name: string, method: AnyFunction): boolean {
  if (!/^.$/u.test(name)) return false;
  const { names, isComplete } = declaredParameters(method);
  return !isComplete || names.flat().every(({ length }) => length <= 2);
}

function usableNames({ method }: MethodInfo, parameters: Parameters): string[] {
  return [...parameters.keys()].filter((name) => !mayBeMinified(name, method));
}

function withTypeCheck(
  read: (call: Call) => unknown,
  { text, root, path }: Placeholder,
  info: MethodInfo,
): typeof read {
  const start = /^\d+$/.test(root) ? root : (info.named.get(root) ?? parameterPaths(info.method).get(root));
  const type = start === undefined ? undefined : info.typeAt?.([...String(start).split('.'), ...path]);
  if (type !== Number && type !== BigInt) return read;
  return (call) => {
    const value = read(call);
    if (isMisspelt(value, type)) throw misspeltError(`<${text}>`, value, info.callSite);
    return value;
  };
}

function reader(placeholder: Placeholder, info: MethodInfo, parameters: Parameters): (call: Call) => unknown {
  const { path, root } = placeholder;
  const follow = (value: unknown) => path.reduce(property, value);
  const position = /^\d+$/.test(root) ? Number(root) : info.named.get(root);
  if (position !== undefined) return ({ args }) => follow(args[position]);
  if (root === 'this' && path.length > 0) return ({ self }) => follow(self);
  const read = parameters.get(root);
  if (read === undefined && root === 'ctx' && path.length > 0) {
    const hidden = hiddenParameters(info);
    const ambiguous = hidden.find((position) => position !== info.requestAt);
    if (ambiguous !== undefined) throw hiddenContextError(placeholder, ambiguous, info);
    return ({ args, request, isUnlocked }) => {
      const current = request();
      // GraphQL gives `@Parent()` the metadata of `@Req()`.
      for (const position of current ? hidden : [])
        if (args[position] !== current) throw hiddenContextError(placeholder, position, info);
      if (isUnlocked?.()) return follow(current) ?? placeholder.text;
      return follow(current ?? refuseMissingRequest(placeholder, info));
    };
  }
  const parameter = requireReadable(read, placeholder, info, parameters);
  return ({ args }) => follow(parameter(args));
}

/** Returns the positions of the objects whose names were lost, and may have been `ctx`. */
function hiddenParameters(info: MethodInfo): number[] {
  const { method, named, typeAt } = info;
  const { names } = declaredParameters(method);
  const marked = new Set(named.values());
  const isRenamed = (name: string): boolean => mayBeMinified(name, method) || /^ctx\$?\d+$/.test(name);
  return Array.from({ length: parameterCount(info) }, (_, position) => position).filter(
    (position) =>
      !marked.has(position) &&
      !PRIMITIVES.includes(typeAt?.([String(position)])) &&
      (names[position]?.some(isRenamed) ?? true),
  );
}

const PRIMITIVES: readonly unknown[] = [String, Number, Boolean, BigInt];

/** Reading the request instead of such a parameter would give one argument two keys. */
function hiddenContextError({ text }: Placeholder, hidden: number, { callSite }: MethodInfo): LockKeyError {
  return new LockKeyError(
    `${callSite}: <${text}> could be the request or parameter ${hidden}, whose name another decorator or a bundler may have changed. ` +
      "If a parameter is meant, mark it with @LockKey('ctx'). If the request is meant, give every parameter another name with @LockKey().",
  );
}

function refuseMissingRequest({ text }: Placeholder, { callSite }: MethodInfo): never {
  throw new LockKeyError(
    `${callSite}: <${text}> is undefined, because the call has no request. Pass the value as an argument. If a handler made the ` +
      'call, add @UseInterceptors(LockInterceptor) to it, or set interceptor: true in LockModule. ' +
      'In a test, send a request. To call the method directly, replace the options of the module in that test: ' +
      `{ enabled: false } for LockModule, and testIdempotency() for IdempotencyModule. See ${section('An e2e test', 'guides/testing.md')}.`,
  );
}

function requireReadable(
  read: ReadArgument | 'computed' | undefined,
  placeholder: Placeholder,
  info: MethodInfo,
  parameters: Parameters,
): ReadArgument {
  const [{ text, root }, { method, callSite }] = [placeholder, info];
  const usable = usableNames(info, parameters);
  // The only parameter of a method cannot have taken the name of another.
  const isOnly = parameters.size === 1 && declaredParameters(method).isComplete;
  if (typeof read === 'function' && (isOnly || usable.includes(root))) return read;
  if (read === 'computed') {
    throw new LockKeyError(
      `${callSite}: <${text}> cannot be read from the arguments, because its value is computed when the method runs. ` +
        'Pass the value in a parameter of its own, with a literal default or none.',
    );
  }
  const fixes = alternativesTo(placeholder, method);
  if (read !== undefined) {
    throw new LockKeyError(
      `${callSite}: <${text}> is a one-letter name, which a minifier may assign to a different parameter. ${fixes}`,
    );
  }
  const names = usable.map((name) => `<${name}>`).join(', ');
  throw new LockKeyError(
    `${callSite}: the method has no parameter "${root}" for <${text}>` +
      (names === '' ? `, and no parameter name could be read (it takes ${method.length})` : `; available: ${names}`) +
      `. A bundler, an old compile target or another decorator may have changed or removed the names. ${fixes}`,
  );
}

/**
 * Returns the advice for a placeholder whose name cannot be read. It gives a position only if the source shows it,
 * because a wrong one silently locks another argument. For a destructured parameter, `@LockKey()` alone would select
 * the whole object.
 */
function alternativesTo({ root, path }: Placeholder, method: AnyFunction): string {
  const written = (starts: readonly string[]) => starts.map((start) => `<${[start, ...path].join('.')}>`).join(' or ');
  const declared = [...parameterPaths(method).values()];
  const matching = declared.filter((each) => each.endsWith(`.${root}`));
  const forParameter = `Mark the parameter with @LockKey('${root}').`;
  // A wrapper or an old compile target hides the destructuring too.
  if (matching.length === 0)
    return `${forParameter} For a destructured property, mark its parameter with @LockKey('input'), and use ${written([`input.${root}`])}.`;
  const forProperty = `For a destructured property, use ${written(matching)}.`;
  return declared.every((each) => each.includes('.')) ? forProperty : `${forParameter} ${forProperty}`;
}
