// Finds out, from its source, which parts of a request a key reads.
import type { MethodInfo } from '../../core/keys/index.js';
import { parameterPaths, referencesOf } from '../../core/keys/parameters.js';
import { parseTemplate } from '../../core/keys/template.js';
import type { RouteParameters } from '../../nest/nest-internals.js';

export type KeyFunction = (...args: never[]) => string;

/** A value that a key reads. */
export interface KeyValue {
  /** As it is written, such as `event.id`. */
  readonly text: string;
  /** Its path in the request, such as `['body', 'id']`. Unknown for a property, or a custom parameter decorator. */
  readonly source: readonly string[] | undefined;
}

export function valuesOf(key: string | KeyFunction, info: MethodInfo, parameters: RouteParameters): KeyValue[] {
  const declared = parameterPaths(typeof key === 'string' ? info.method : key);
  /** @param location the position of a parameter and a path in it, such as `1.body.id` */
  const sourceOf = (location: string | undefined, path: readonly string[]): KeyValue['source'] => {
    const [position, ...inner] = location?.split('.') ?? [];
    const start = parameters.get(Number(position));
    return start && withoutRaw([...start, ...inner, ...path]);
  };
  if (typeof key !== 'string') {
    return referencesOf(key)
      .filter(([name]) => name === 'this' || declared.has(name))
      .map(([name, ...path]) => ({ text: [name, ...path].join('.'), source: sourceOf(declared.get(name), path) }));
  }
  return parseTemplate(key, info.callSite).placeholders.map(({ text, root, path }) => {
    const location = /^\d+$/.test(root) ? root : (info.named.get(root)?.toString() ?? declared.get(root));
    return { text, source: location === undefined && root === 'ctx' ? withoutRaw(path) : sourceOf(location, path) };
  });
}

/** Whether the client chooses a value. Any other may have been verified by a guard. */
export const isFromClient = ({ source }: KeyValue): boolean =>
  ['headers', 'body', 'query', 'params'].includes(source?.[0] ?? '');

/** Fastify's request wraps that of Node. */
const withoutRaw = (path: readonly string[]): readonly string[] => (path[0] === 'raw' ? path.slice(1) : path);
