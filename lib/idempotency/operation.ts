// Keeps the records of two methods apart, and those of two clients.
import 'reflect-metadata';
import { NameTemplate, type MethodInfo } from '../core/keys/index.js';
import { declaredParameters } from '../core/keys/parameters.js';
import { parseTemplate, type Placeholder } from '../core/keys/template.js';
import { optionError, show } from '../core/options/index.js';

export type KeyFunction = (...args: never[]) => string;
/** The path in the request that each parameter of a route handler receives, by position. */
type RouteParameters = ReadonlyMap<number, readonly string[]>;

/**
 * Returns the name of a method's operation. It is never derived from the class, whose name can change while its records are retained.
 *
 * @throws LockOptionsError if the key does not name the operation, and there is no valid `name`
 */
export function operationName(key: string | KeyFunction, given: string | undefined, place: string): NameTemplate {
  if (given !== undefined) {
    if (!NameTemplate.dependsOnCall(given)) return new NameTemplate(given, place);
    throw optionError(
      place,
      `name is ${show(given)}, but can have only <this.…> placeholders. Put arguments into the key`,
    );
  }
  const advice = 'so it could be that of another method or application, and this method would be skipped.';
  if (typeof key !== 'string')
    throw optionError(
      place,
      `the key function does not name the operation, ${advice} Add a name, as in { name: 'send-receipt' }`,
    );
  const name = key.replace(/<(?!this\.)[^<>]+>/g, '*');
  if (/[\p{L}\p{N}]/u.test(name)) return new NameTemplate(name, place);
  throw optionError(
    place,
    `the key does not name the operation, ${advice} Add a prefix, as in ${show(`send-receipt:${key}`)}`,
  );
}

/** Nest's parameter decorators by their `RouteParamtypes`, each with the path in the request that it reads. */
const REQUEST_PATHS: Readonly<Record<string, readonly string[] | undefined>> = {
  0: [],
  3: ['body'],
  4: ['query'],
  6: ['headers'],
};

/**
 * Rejects a key that reads a header, and otherwise only the body or the query. Clients choose all of these, so one could receive the
 * response of another.
 *
 * @param parameters the result of {@link routeParameters}, once the method is known to be a route handler
 */
export function refuseUnscopedHeader(
  key: string | KeyFunction,
  info: MethodInfo,
  parameters: RouteParameters = new Map(),
): void {
  const paths =
    typeof key === 'string'
      ? parseTemplate(key, info.place).placeholders.map((placeholder) => requestPathOf(placeholder, info, parameters))
      : usedPositions(key).map((position) => parameters.get(position));
  const fromRequest = paths.map((path) => (path?.[0] === 'raw' ? path.slice(1) : path));
  const header = fromRequest.findLast((path) => path?.[0] === 'headers');
  if (header === undefined || !fromRequest.every((path) => ['headers', 'body', 'query'].includes(path?.[0] ?? '')))
    return;
  throw optionError(
    info.place,
    'the key reads a request header, and nothing that identifies the client, so one client could receive the response of another. ' +
      `Use header(${show(header[1] ?? 'Idempotency-Key')}, { scope: (request) => request.user.id }), or add a scope such as <ctx.user.id> to the template`,
  );
}

/** Reads the parameter decorators of a route handler. Other transports use the same metadata with other meanings. */
export function routeParameters(type: object, method: string): RouteParameters {
  const metadata = (Reflect.getMetadata('__routeArguments__', type, method) ?? {}) as Readonly<
    Record<string, { readonly index: number; readonly data?: unknown }>
  >;
  return new Map(
    Object.entries(metadata).flatMap(([id, { index, data }]) => {
      const path = REQUEST_PATHS[id.split(':')[0] as string];
      return path ? [[index, typeof data === 'string' ? [...path, data] : path] as const] : [];
    }),
  );
}

function requestPathOf(
  { root, path }: Placeholder,
  { method, named }: MethodInfo,
  parameters: RouteParameters,
): readonly string[] | undefined {
  const position = /^\d+$/.test(root)
    ? Number(root)
    : (named.get(root) ?? declaredParameters(method).names.findIndex((names) => names.includes(root)));
  if (position === -1) return root === 'ctx' ? path : undefined;
  const start = parameters.get(position);
  return start && [...start, ...path];
}

/** Returns the positions of the parameters that occur in a function's source again after their declaration. */
function usedPositions(key: KeyFunction): number[] {
  const words = String(key).split(/[^\p{ID_Continue}$]+/u);
  const isUsed = (name: string): boolean => words.indexOf(name) !== words.lastIndexOf(name);
  // A function that reads its instance may find a scope there.
  if (words.includes('this')) return [];
  return declaredParameters(key).names.flatMap((names, position) => (names.some(isUsed) ? [position] : []));
}
