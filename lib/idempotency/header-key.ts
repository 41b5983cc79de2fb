import { BadRequestException, type ExecutionContext } from '@nestjs/common';
import { checkLength } from '../core/keys/index.js';
import { optionError, readOptions, rules, type RulesFor } from '../core/options/index.js';
import { hostParameters, routeConstraints } from '../nest/nest-internals.js';
import { show } from '../utils/show.js';
import { checkScope, SCOPE_EXAMPLE, SCOPE_RULE, type IdempotencyScope } from './caller.js';
import { headerKeyOf } from './record-key.js';
import type { HttpRequest } from './request-content.js';

export interface HeaderKeyOptions {
  /**
   * The owner of a key: a function of the request that returns, for example, the user's id. If it returns none, the
   * request is refused with status 400. With `'global'`, every client that sends a key receives that key's response.
   * The owner is stored and can be logged, so it must not be a secret, such as an API key.
   *
   * Default: the `scope` of the module. Without either, the application does not start.
   */
  readonly scope?: IdempotencyScope | 'global' | undefined;
  /**
   * Whether a request without the header is refused with status 400. Otherwise it runs without a record.
   * @default false
   */
  readonly required?: boolean;
}

/** An idempotency key that the client sends. Created by {@link header}. */
export interface HeaderKey extends HeaderKeyOptions {
  readonly header: string;
  readonly required: boolean;
}

const PRINTABLE = /^[\x20-\x7e]{1,255}$/;

const RULES = {
  scope: SCOPE_RULE,
  required: rules.withDefault(false, rules.bool),
} satisfies RulesFor<HeaderKeyOptions>;

/**
 * Makes `@Idempotent()` on a route handler read its key from a request header, usually `Idempotency-Key`.
 *
 * A final 4xx response is recorded, because a client can retry with a new key. The sender of a webhook cannot, so give
 * such a route `storeIf: ({ error, status = 200 }) => !error && status < 400`, and verify the signature in a guard. Add
 * `fingerprint: () => null`, or a redelivery with a new timestamp in its body is refused with status 422.
 */
export function header(name: string, options: HeaderKeyOptions = {}): HeaderKey {
  const callSite = `header(${show(name)})`;
  rules.text("a header name, such as 'Idempotency-Key'", /^[\w-]+$/)(name, 'the name', callSite);
  return {
    header: name,
    ...readOptions({ callSite, example: `{ scope: ${SCOPE_EXAMPLE} }` }, RULES, options),
  };
}

/** @throws LockOptionsError if neither the key nor the module has a scope */
export function scopeOf(
  { scope }: HeaderKey,
  ofModule: IdempotencyScope | undefined,
  callSite: string,
): IdempotencyScope | 'global' {
  const found = scope ?? ofModule;
  if (found !== undefined) return found;
  throw optionError(
    callSite,
    'header() has no scope, so one client could receive the response of another. In the options of IdempotencyModule or ' +
      `of header(), set scope to a function such as ${SCOPE_EXAMPLE}. If all clients may share responses, give header() scope: 'global'`,
  );
}

/**
 * Returns the route, and the record's key, which is made of the route, the scope and the header; `undefined` if an
 * optional header is missing.
 */
export async function readHeaderKey(
  { header: name, required }: HeaderKey,
  scope: IdempotencyScope | 'global',
  context: ExecutionContext,
): Promise<{ readonly route: string; readonly key: string } | undefined> {
  const request = context.getArgByIndex<HttpRequest>(0);
  const value = request.headers[name.toLowerCase()];
  if (value === undefined || value === '') {
    if (required) throw new BadRequestException(`The header ${name} is required`);
    return undefined;
  }
  if (typeof value !== 'string' || !PRINTABLE.test(value)) {
    throw new BadRequestException(`The header ${name} must be one string of 1 to 255 printable characters`);
  }
  const callSite = `header('${name}')`;
  const route = routeOf(request, context);
  const owner = scope === 'global' ? null : checkScope(await scope(request as never), callSite);
  return { route, key: checkLength(headerKeyOf(route, owner, value), 'the key', callSite) };
}

/** Returns the method, the declared path and the constraints of a request's route, such as `POST /orders/:id`. */
function routeOf({ method, route, routeOptions }: HttpRequest, context: ExecutionContext): string {
  const constraints = routeConstraints(context.getClass(), context.getHandler());
  return [method, routeOptions?.url ?? route?.path, constraints].flat().filter(Boolean).map(String).join(' ');
}

/** Returns the URL and host parameters, which identify the requested resource. */
export function targetOf(context: ExecutionContext): unknown {
  const { originalUrl, url } = context.getArgByIndex<HttpRequest>(0);
  return [originalUrl ?? url, hostParameters(context)];
}
