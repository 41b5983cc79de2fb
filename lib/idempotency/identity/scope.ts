// Who has sent a request: what the application says, or else what its authentication has left on the request.
import { LockKeyError } from '../../core/errors/index.js';
import { checkLength, refuseUnsafeInteger } from '../../core/keys/index.js';
import { isObject, rules } from '../../core/options/index.js';
import { unwrapBsonId } from '../../utils/bson-id.js';
import { show } from '../../utils/show.js';
import type { HttpRequest } from './request-content.js';

/**
 * Returns the identity of a request's caller, such as the ID of its user, or `undefined` if it has none. If it throws,
 * the request fails.
 */
export type IdempotencyScope = (request: never) => string | number | undefined | Promise<string | number | undefined>;

/** The parameter has a type, because the example would not compile without one. */
export const SCOPE_EXAMPLE = '(request: { user?: { id: string } }) => request.user?.id';

export const SCOPE_RULE = rules.optional(
  rules.check<IdempotencyScope | 'global'>(
    `a function that identifies the client, such as ${SCOPE_EXAMPLE}, or 'global' if all clients may share responses`,
    (value) => value === 'global' || typeof value === 'function',
  ),
);

/** @throws LockKeyError unless the result of `scope` is an identity */
export function checkScope(owner: unknown, callSite: string): string {
  refuseUnsafeInteger(owner, 'the scope', callSite);
  if (owner === '' || (typeof owner !== 'string' && !Number.isFinite(owner))) {
    throw new LockKeyError(
      `${callSite}: scope returned ${show(owner)}, but must return a string or a number that identifies the client.`,
    );
  }
  return checkLength(String(owner), 'the scope', callSite);
}

/** The usual names of a user's ID, by preference. */
const ID_NAMES = ['id', '_id', 'sub', 'userId', 'user_id', 'uid', 'uuid', 'oid', 'email', 'username', 'slug'];
/** The claims of a JWT that change when it is refreshed. */
export const TOKEN_CLAIM = /^(iat|exp|nbf|jti|sid|nonce|auth_time)$/;
/** Other properties of a user that change with a new token or session. */
const VOLATILE = /[Tt]oken|[Ss]ession|jwt|[Ee]xpir|At$|_at$/;

const SESSION_COOKIE = /^[^=]*(sid|sess|auth|token|jwt)/i;

const TENANTS = ['tenant', 'org', 'organization', 'organisation', 'account', 'workspace', 'company', 'merchant'];
/** Matches the names of what a user acts for, such as `org`, `activeTenantId` and `x-account-id`. */
export const TENANT_NAME = new RegExp(`(${TENANTS.join('|')})([-_.]?id)?$`, 'i');
/** A model of an ORM has getters, which are not its own properties. */
const TENANT_GETTERS = TENANTS.map((name) => `${name}Id`);

/** The name and the ID of an account, an organization or a tenant. */
type Tenant = readonly [name: string, id: string];

export interface VisibleCaller {
  readonly user: string | undefined;
  readonly tenantsOfUser: readonly Tenant[];
  /** The IDs of the tenants that the request or its headers name. */
  readonly tenantsOfRequest: readonly string[];
}

/** @param sources the object that `<ctx.…>` reads, and any others on which a guard may have left the user */
export function visibleCaller(...sources: unknown[]): VisibleCaller {
  const request = Object(sources[0]) as Readonly<Record<string, unknown>>;
  // Middleware on Fastify sees only the raw request. A client of socket.io has the other three.
  const wrapped = ['raw', 'data', 'handshake', 'request'].map((name) => request[name]);
  const holders = [...sources, ...wrapped].filter(isObject);
  const user = holders.find((holder) => holder['user'])?.['user'] ?? request['auth'];
  const ofRequest = [...holders, request['headers']].filter(isObject).flatMap((holder) => tenantsOf(holder));
  return {
    user: idOf(user) ?? unusualIdOf(user),
    tenantsOfUser: isObject(user) ? tenantsOf(user, TENANT_GETTERS) : [],
    tenantsOfRequest: ofRequest.map(([, id]) => id),
  };
}

/** Returns the credentials in the headers of a request. Cookies such as those of analytics change at any time. */
export function credentialsOf(request: unknown): unknown[] {
  const { authorization, cookie, 'x-api-key': apiKey } = (request as Partial<HttpRequest> | undefined)?.headers ?? {};
  const cookies = String(cookie ?? '')
    .split(/; */)
    .filter((each) => SESSION_COOKIE.test(each));
  return [authorization, apiKey, ...cookies].filter(Boolean);
}

function tenantsOf(owner: Readonly<Record<string, unknown>>, getters: readonly string[] = []): Tenant[] {
  const names = new Set([...getters, ...Object.keys(owner).filter((name) => TENANT_NAME.test(name))]);
  return [...names].sort().flatMap((name): Tenant[] => {
    const id = idOf(owner[name]);
    return id === undefined ? [] : [[name, id]];
  });
}

function idOf(value: unknown): string | undefined {
  if (!isObject(unwrapBsonId(value))) return textOf(value);
  for (const name of ID_NAMES) {
    const id = textOf((value as Readonly<Record<string, unknown>>)[name]);
    if (id !== undefined) return id;
  }
  return undefined;
}

/** Takes all that is stable in a user without a usual ID, because an unknown user must not pass for another. */
function unusualIdOf(user: unknown): string | undefined {
  if (!isObject(user)) return undefined;
  const names = Object.keys(user).filter((name) => !TOKEN_CLAIM.test(name) && !VOLATILE.test(name));
  const ids = names.sort().flatMap((name) => idOf(user[name]) ?? []);
  return ids.length === 0 ? undefined : ids.join();
}

function textOf(given: unknown): string | undefined {
  const value = unwrapBsonId(given);
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'bigint'
    ? String(value)
    : undefined;
}
