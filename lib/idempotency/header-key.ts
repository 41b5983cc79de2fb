import { BadRequestException, type ExecutionContext } from '@nestjs/common';
import { LockKeyError } from '../core/errors/index.js';
import { checkLength, refuseUnsafeInteger } from '../core/keys/index.js';
import { readOptions, rules, type RulesFor } from '../core/options/index.js';
import { hostParameters, routeConstraints } from '../nest/nest-internals.js';
import { show } from '../utils/show.js';
import { headerKeyOf } from './record-key.js';
import type { HttpRequest } from './request-content.js';

export interface HeaderKeyOptions {
  /**
   * The owner of a key: a function of the Express or Fastify request that returns, for example, the user's id. If it
   * returns none, the request is refused with status 400, and if it throws, the request fails with that error. With
   * `'global'`, every client that sends a key receives that key's response. The owner is stored and can be logged, so
   * it must not be a secret, such as an API key.
   */
  readonly scope: 'global' | ((request: never) => string | number | undefined | Promise<string | number | undefined>);
  /**
   * Whether a request without the header is refused with status 400. Otherwise it runs without a record.
   * @default false
   */
  readonly required?: boolean;
}

/** An idempotency key that the client sends. Created by {@link header}. */
export interface HeaderKey extends HeaderKeyOptions {
  readonly header: string;
}

const PRINTABLE = /^[\x20-\x7e]{1,255}$/;

/** The parameter has a type, because the example would not compile without one. */
export const SCOPE_EXAMPLE = '(request: { user: { id: string } }) => request.user.id';

const RULES = {
  scope: rules.check<HeaderKeyOptions['scope']>(
    `a function that identifies the client, such as ${SCOPE_EXAMPLE}, or 'global' if all clients may share responses`,
    (value) => value === 'global' || typeof value === 'function',
  ),
  required: rules.withDefault(false, rules.bool),
} satisfies RulesFor<HeaderKeyOptions>;

/**
 * Makes `@Idempotent()` on a route handler read its key from a request header, usually `Idempotency-Key`.
 *
 * A final 4xx response is recorded, because a client can retry with a new key. The sender of a webhook cannot, so give
 * such a route `storeIf: ({ error, status = 200 }) => !error && status < 400`, and verify the signature in a guard. Add
 * `fingerprint: () => null`, or a redelivery with a new timestamp in its body is refused with status 422.
 *
 * @throws LockOptionsError if `scope` is missing
 */
export function header(name: string, options: HeaderKeyOptions): HeaderKey;
export function header(name: string, options: Partial<HeaderKeyOptions> = {}): HeaderKey {
  const callSite = `header(${show(name)})`;
  rules.text("a header name, such as 'Idempotency-Key'", /^[\w-]+$/)(name, 'the name', callSite);
  return {
    header: name,
    ...readOptions({ callSite, example: `{ scope: ${SCOPE_EXAMPLE} }` }, RULES, options),
  };
}

/**
 * Returns the route, and the record's key, which is made of the route, the scope and the header; `undefined` if an
 * optional header is missing.
 */
export async function readHeaderKey(
  { header: name, scope, required }: HeaderKey,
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

/** Validates the result of `scope`. */
function checkScope(owner: unknown, callSite: string): string {
  refuseUnsafeInteger(owner, 'the scope', callSite);
  if (owner === '' || (typeof owner !== 'string' && !Number.isFinite(owner))) {
    throw new LockKeyError(
      `${callSite}: scope returned ${show(owner)}, but must return a string or a number that identifies the client.`,
    );
  }
  return checkLength(String(owner), 'the scope', callSite);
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
