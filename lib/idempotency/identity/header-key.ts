import { BadRequestException, type ExecutionContext } from '@nestjs/common';
import { fingerprintOf } from '../../core/fingerprint.js';
import { canonicalKey, checkLength, mapIds } from '../../core/keys/index.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { hostParameters, routeConstraints } from '../../nest/nest-internals.js';
import { show } from '../../utils/show.js';
import type { CallIdentity } from './call-identity.js';
import { fitsVerbatim, keyIn } from './header-value.js';
import { headerKeyOf } from './record-key.js';
import type { HttpRequest } from './request-content.js';
import { readScope, SCOPE_EXAMPLE, SCOPE_RULE, type IdempotencyScope, type Scope } from './scope.js';

export interface HeaderKeyOptions {
  /**
   * The owner of a key: a function of the request that returns the caller's ID, or `'global'` if all clients share
   * their keys. The ID is stored and logged, so it must not be a secret. If a deploy changes it, a retry of an earlier
   * request runs the method again. Default: the `scope` of the decorator or the module.
   */
  readonly scope?: IdempotencyScope | 'global' | undefined;
  /** Whether a request without the header receives 400. Otherwise it runs without a record. @default true */
  readonly required?: boolean;
}

/** An idempotency key that the client sends. Created by {@link header}. */
export interface HeaderKey extends HeaderKeyOptions {
  readonly header: string;
  readonly required: boolean;
}

const RULES = {
  scope: SCOPE_RULE,
  required: rules.withDefault(true, rules.bool),
} satisfies RulesFor<HeaderKeyOptions>;

/**
 * Makes `@Idempotent()` on a route read its key from a request header, usually `Idempotency-Key`. A key has at most 255
 * printable ASCII characters, with or without double quotes, and at most 2,048 together with its route and scope. An
 * invalid key receives 400, as does the value of an unset variable, such as `undefined`, `null` or the nil UUID.
 * Reusing a key with another URL or body receives 422.
 *
 * A final 4xx response is recorded, because a client can retry with a new key. The sender of a webhook cannot, so give
 * such a route `webhook: true`.
 *
 * Each route has its own keys. If a deploy changes its declared path, version or host, a retry of an earlier request
 * runs the method again.
 */
export function header(name: string, options: HeaderKeyOptions = {}): HeaderKey {
  const callSite = `header(${show(name)})`;
  rules.text("a header name, such as 'Idempotency-Key'", /^[\w-]+$/)(name, 'the name', callSite);
  return {
    header: name,
    ...readOptions({ callSite, example: `{ scope: ${SCOPE_EXAMPLE} }` }, RULES, options),
  };
}

/** Returns `undefined` if an optional header is missing. */
export async function readHeaderKey(
  { header: name, required }: HeaderKey,
  scope: Scope,
  context: ExecutionContext,
  callSite: string,
): Promise<{ readonly route: string; readonly key: string; readonly sentKey: string | undefined } | undefined> {
  const request = context.getArgByIndex<HttpRequest>(0);
  const sent = request.headers[name.toLowerCase()]?.toString();
  if (sent === undefined) {
    if (required) throw new BadRequestException(`The header ${name} is required`);
    return undefined;
  }
  const value = keyIn(sent, name);
  const route = routeOf(request, context);
  const owner = await readScope(scope, request, callSite);
  const key = checkLength(headerKeyOf(route, owner, value), 'the key', callSite);
  return { route, key, sentKey: sent !== value && fitsVerbatim(sent) ? headerKeyOf(route, owner, sent) : undefined };
}

/** Returns a name such as `POST /orders/:id`. */
function routeOf({ method, route, routeOptions }: HttpRequest, context: ExecutionContext): string {
  const constraints = routeConstraints(context.getClass(), context.getHandler());
  return [method, routeOptions?.url ?? route?.path, constraints].flat().filter(Boolean).map(String).join(' ');
}

/** The fingerprint has the URL as it was sent, to match the records of 0.1.0. All spellings share the `equivalent`. */
export function digestsOf(
  context: ExecutionContext,
  payload: unknown,
  callSite: string,
): Pick<CallIdentity, 'fingerprint' | 'equivalent'> {
  const { originalUrl, url: ownUrl } = context.getArgByIndex<HttpRequest>(0);
  const url = originalUrl ?? ownUrl;
  const digestFor = (spelling: string): string =>
    fingerprintOf([[spelling, hostParameters(context)], payload], callSite);
  const fingerprint = digestFor(url);
  if (!url.includes('&') && mapIds(url, () => '') === url) return { fingerprint };
  const canonical = withSortedQuery(canonicalKey(url));
  return { fingerprint, equivalent: canonical === url ? fingerprint : digestFor(canonical) };
}

/** Parameters of one name, such as `a[]` and `a[0]`, keep their order, which is that of an array. */
function withSortedQuery(url: string): string {
  const start = url.indexOf('?') + 1;
  if (start === 0) return url;
  const pairs = url
    .slice(start)
    .split('&')
    .map((pair) => ({ pair, name: pair.split(/=|\[|%5B/i, 1).join() }))
    .sort((a, b) => Number(a.name > b.name) - Number(a.name < b.name));
  return url.slice(0, start) + pairs.map(({ pair }) => pair).join('&');
}
