// Writes the metadata that @nestjs/swagger reads, without loading that package. See PRIVATE-APIS.md.
import { HttpStatus } from '@nestjs/common';
import { HTTP_CODE_METADATA, REDIRECT_METADATA } from '@nestjs/common/constants.js';
import { httpMethodOf, isRouteHandler, routeParameters } from './nest-internals.js';

const PARAMETERS = 'swagger/apiParameters';
const CLASS_HEADERS = 'swagger/apiHeaders';
const RESPONSES = 'swagger/apiResponse';

const ERRORS = {
  400: 'The request is invalid, or its idempotency key is missing or malformed.',
  409: 'A request with this idempotency key is still being processed. Retry later with the same key.',
  410: 'A request with this idempotency key was processed, but its response is not available.',
  422: 'This idempotency key was already used with a different request.',
  423: 'The resource is locked by another request. Retry later.',
  503: 'The service is unavailable. Retry the same request later.',
};

type ErrorStatus = keyof typeof ERRORS;

interface Header {
  readonly header: string;
  readonly required: boolean;
}

/** What the CLI plugin knows about a method, if it generates a metadata file, as with SWC. */
interface PluginMetadata {
  readonly type?: unknown;
  readonly responses?: readonly { readonly status: number; readonly description: string }[];
}

/**
 * Adds a route's error statuses and idempotency header to the OpenAPI document. Whatever the application documents
 * itself takes precedence.
 */
export function describeRoute(
  prototype: object,
  name: string | symbol,
  statuses: readonly ErrorStatus[],
  header?: Header,
): void {
  // Deferred until all decorators of the class have run. A lifecycle hook would be too late: the document can be
  // created before `app.init()`, or in preview mode, which instantiates no provider.
  void Promise.resolve().then(() => {
    const handler: unknown = Reflect.getOwnPropertyDescriptor(prototype, name)?.value;
    if (typeof handler !== 'function' || typeof name !== 'string' || !isRouteHandler(handler)) return;
    if (header) addParameter(prototype.constructor, name, handler, header);
    addResponses(prototype.constructor, name, handler, statuses);
  });
}

function addParameter(controller: object, name: string, handler: object, { header, required }: Header): void {
  const isHeader = (given: unknown): boolean => String(given).toLowerCase() === header.toLowerCase();
  const listOf = (key: string, target: object) =>
    (Reflect.getMetadata(key, target) ?? []) as readonly { readonly in?: string; readonly name?: string }[];
  const declared = listOf(PARAMETERS, handler);
  const all = [...declared, ...listOf(CLASS_HEADERS, controller)];
  if (all.some((each) => each.in === 'header' && isHeader(each.name))) return;

  // Before version 12, Swagger merges a parameter with that of `@Headers()` only if they are spelled alike.
  const paths = [...routeParameters(controller, name).values()];
  const parameter = {
    name: paths.find((path) => path[0] === 'headers' && isHeader(path[1]))?.[1] ?? header,
    in: 'header',
    required,
    description: 'A unique key for this operation, such as a UUID. A retry with the same key gets the first response.',
    schema: { type: 'string' },
  };
  Reflect.defineMetadata(PARAMETERS, [...declared, parameter], handler);
}

function addResponses(controller: object, name: string, handler: object, statuses: readonly ErrorStatus[]): void {
  const declared = Reflect.getMetadata(RESPONSES, handler) as object | undefined;
  const ofClass = (Reflect.getMetadata(RESPONSES, controller) ?? {}) as object;

  const responses = (): object => {
    const { type, responses: thrown = [] } = pluginMetadata(controller, name) ?? {};
    const ofPlugin = Object.fromEntries(thrown.map(({ status, description }) => [status, { description }]));
    const errors = statuses.filter((status) => !(status in ofClass || status in ofPlugin));
    const status = successStatusOf(handler);
    const success = { description: '', type: [type].flat()[0], isArray: Array.isArray(type) };
    return {
      ...Object.fromEntries(errors.map((each) => [each, { description: ERRORS[each] }])),
      // Swagger adds these only to a method that has no responses.
      ...(declared ?? { ...(!(status in ofClass) && { [status]: success }), ...ofPlugin }),
    };
  };
  // Evaluated when Swagger reads it, because the plugin's metadata file is loaded just before that.
  const onDemand: ProxyHandler<object> = {
    ownKeys: () => Reflect.ownKeys(responses()),
    getOwnPropertyDescriptor: (_, key) => Reflect.getOwnPropertyDescriptor(responses(), key),
    get: (_, key): unknown => Reflect.get(responses(), key),
  };
  Reflect.defineMetadata(RESPONSES, new Proxy({}, onDemand), handler);
}

function successStatusOf(handler: object): number {
  const redirect = Reflect.getMetadata(REDIRECT_METADATA, handler) as { readonly statusCode?: number } | undefined;
  if (redirect) return redirect.statusCode ?? HttpStatus.FOUND;
  const httpCode = Reflect.getMetadata(HTTP_CODE_METADATA, handler) as number | undefined;
  return httpCode ?? (httpMethodOf(handler) === 'POST' ? HttpStatus.CREATED : HttpStatus.OK);
}

function pluginMetadata(controller: object | null, name: string): PluginMetadata | undefined {
  if (controller === null) return undefined;
  const factory = Reflect.get(controller, '_OPENAPI_METADATA_FACTORY') as
    (() => Partial<Record<string, PluginMetadata>>) | undefined;
  return factory?.()[name] ?? pluginMetadata(Reflect.getPrototypeOf(controller), name);
}
