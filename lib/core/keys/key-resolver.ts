import { LockKeyError } from '../errors/index.js';
import { show } from '../options/duration.js';
import { checkKeys } from './check-key.js';
import { valueEncoder } from './key-value.js';
import { refuseEmptySegment } from './lock-key.js';
import { parametersOf, property, type Parameters, type ReadArgument } from './parameters.js';
import { parseTemplate, type Placeholder } from './template.js';

type AnyFunction = (...args: never[]) => unknown;

/** One call of a method, as far as its keys may depend on it. */
export interface Call {
  readonly self: unknown;
  readonly args: readonly unknown[];
  /** The request that it serves, if any. */
  readonly request: () => unknown;
}

export type ResolveKeys = (call: Call) => readonly string[];

/** How the key of a method is given: a template, several, or a function of the method's arguments. */
export type KeySource = string | readonly string[] | ((...args: never[]) => string | readonly string[]);

export interface MethodInfo {
  readonly method: AnyFunction;
  /** Positions by the names that `@LockKey` gave them. */
  readonly named: ReadonlyMap<string, number>;
  /** Where the method is, for messages. */
  readonly place: string;
}

const PATH = String.raw`(?:\.[\p{ID_Continue}$-]+)*`;
const NAME = String.raw`[\p{ID_Start}$_][\p{ID_Continue}$]*${PATH}`;
/** How SpEL, Express, shells and formatters write a placeholder. A `:` within a word only separates. */
const ELSEWHERE = new RegExp(String.raw`(\{(?:${NAME}|\d+${PATH})\}|(?:[#$]|(?<![\p{ID_Continue}$]):)${NAME})`, 'u');
const SEGMENT = new RegExp(`(:${NAME})`, 'u');

/** Makes the function that tells a method's keys from a call. @throws LockKeyError for all mistakes that show without a call */
export function keyResolver(source: KeySource, info: MethodInfo): ResolveKeys {
  if (typeof source === 'function') {
    return ({ self, args }) => checkKeys(source.apply(self, args as never[]), info.place);
  }
  const templates: readonly unknown[] = Array.isArray(source) ? source : [source];
  if (templates.length === 0)
    throw new LockKeyError(`${info.place}: the list of keys is empty, so there is nothing to lock.`);
  let parameters: Parameters | undefined;
  const resolvers = templates.map((template) =>
    templateResolver(template, info, () => (parameters ??= parametersOf(info.method, info.place))),
  );
  const [only] = resolvers;
  if (only !== undefined && resolvers.length === 1) return (call) => [only(call)];
  return (call) => resolvers.map((resolve) => resolve(call));
}

function templateResolver(template: unknown, info: MethodInfo, parameters: () => Parameters): (call: Call) => string {
  if (typeof template !== 'string') {
    throw new LockKeyError(
      `${info.place}: the key is ${show(template)}, but must be a template, a list of them, or a function.`,
    );
  }
  const { start, placeholders } = parseTemplate(template, info.place);
  const texts = [start, ...placeholders.map(({ next }) => next)];
  refuseSlips(texts, info.place, (root) => isParameter(root, info, parameters));
  refuseEmptySegment(texts, info.place);
  const values = placeholders.map((placeholder) => {
    const read = reader(placeholder, info, parameters);
    const encode = valueEncoder(placeholder.next);
    const name = `<${placeholder.text}>`;
    return (call: Call) => encode(read(call), name, info.place) + placeholder.next;
  });
  return (call) => {
    let key = start;
    for (const value of values) key += value(call);
    return key;
  };
}

function isParameter(root: string, { method, named }: MethodInfo, parameters: () => Parameters): boolean {
  if (/^\d+$/.test(root)) return Number(root) < method.length;
  return named.has(root) || (!isOneLetter(root) && parameters().has(root));
}

/** What minifiers call parameters: a name of one letter in the source may have been another parameter's. */
function isOneLetter(name: string): boolean {
  return /^.$/u.test(name);
}

function reader(placeholder: Placeholder, info: MethodInfo, parameters: () => Parameters): (call: Call) => unknown {
  const { path, root } = placeholder;
  const follow = (value: unknown) => path.reduce(property, value);
  const position = /^\d+$/.test(root) ? Number(root) : info.named.get(root);
  if (position !== undefined) return ({ args }) => follow(args[position]);
  if (root === 'this' && path.length > 0) return ({ self }) => follow(self);
  const read = parameters().get(root);
  if (read === undefined && root === 'ctx' && path.length > 0)
    return ({ request }) => follow(request() ?? refuseMissingRequest(placeholder, info));
  const parameter = known(read, placeholder, info, parameters());
  return ({ args }) => follow(parameter(args));
}

function refuseMissingRequest({ text }: Placeholder, { place }: MethodInfo): never {
  throw new LockKeyError(
    `${place}: <${text}> is undefined, because the call has no request. Pass the value as an argument. If a handler made the ` +
      'call, add @UseInterceptors(LockInterceptor) to it, or set interceptor: true in LockModule.',
  );
}

function known(
  read: ReadArgument | 'computed' | undefined,
  { text, root }: Placeholder,
  { method, place }: MethodInfo,
  parameters: Parameters,
): ReadArgument {
  if (typeof read === 'function' && !isOneLetter(root)) return read;
  const fixes = `Use a position (<0>), mark the parameter with @LockKey('${root}'), or give a function as the key: (…args) => string.`;
  if (read === 'computed') {
    throw new LockKeyError(`${place}: <${text}> has a value that only the method itself can work out. ${fixes}`);
  }
  if (read !== undefined) {
    throw new LockKeyError(
      `${place}: <${text}> has one letter, and a minifier gives such names to any parameter, so it may read another one. ` +
        `Give the parameter a longer name. ${fixes}`,
    );
  }
  const names = [...parameters.keys()].map((name) => `<${name}>`).join(', ');
  throw new LockKeyError(
    `${place}: the method has no parameter "${root}" for <${text}>` +
      (names === '' ? `, and no parameter name could be read (it takes ${method.length})` : `; there is ${names}`) +
      `. A minifier, an old compile target or another decorator may have taken the names away. ${fixes}`,
  );
}

/**
 * Refuses a parameter that is written as other libraries write it: here that is plain text, and every call would have one key. In a key
 * without any placeholder, a segment that is called like a parameter is hardly meant otherwise. @param texts those between placeholders
 */
function refuseSlips(texts: readonly string[], place: string, isParameter: (name: string) => boolean): void {
  const [only = ''] = texts;
  const forms = texts.length === 1 ? [ELSEWHERE, SEGMENT] : [ELSEWHERE];
  // What comes before a text matters: after a placeholder a ':' separates.
  const found = texts
    .map((text, index) => (index === 0 ? text : `x${text}`))
    .flatMap((text) => forms.flatMap((form) => [...text.matchAll(new RegExp(form, 'gu'))].map(([slip]) => slip)))
    .find((slip) => isParameter((/[^{}#$:.]+/.exec(slip) ?? [''])[0]));
  if (found === undefined) return;
  const name = found.replace(/^[{#$:]|\}$/g, '');
  throw new LockKeyError(
    `${place}: ${found} is plain text in a key. Write <${name}> for the parameter's value` +
      (forms.length === 1 ? '.' : `, or give a function where the word is meant: () => '${only}'.`),
  );
}
