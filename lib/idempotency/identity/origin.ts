// A key such as 'refund:<orderId>' does not say who has sent a request, or what else it asks for. Its origin does.
import { fingerprintOf } from '../../core/fingerprint.js';
import { canonicalKey } from '../../core/keys/index.js';
import { property } from '../../core/keys/parameters.js';
import { isObject } from '../../core/options/index.js';
import { hostParameters } from '../../nest/nest-internals.js';
import type { Incoming } from './incoming.js';
import { isFromClient, type KeyValue } from './key-values.js';
import { uploadsOf, type HttpRequest } from './request-content.js';
import {
  checkScope,
  credentialsOf,
  TENANT_NAME,
  TOKEN_CLAIM,
  visibleCaller,
  type IdempotencyScope,
  type VisibleCaller,
} from './scope.js';

/**
 * The digests of the parts of a request, by name. A repeat receives the outcome of the first request only if they agree
 * in every part that both have.
 */
export type Origin = Readonly<Record<string, string | undefined>>;

/** The fields of a body or a query that describe one attempt, rather than what is asked for. */
const ATTEMPT_FIELD =
  /^(timestamp|ts|sent_?at|nonce|sign|signature|attempts?|(trace|correlation)_?id|notify_time|pending_webhooks)$/i;
/** The fields that change with a refreshed token. Without a user, only they tell two callers apart. */
const TOKEN_FIELD = /^(access_?token|jwt|authorization|authentication)$/i;
/** The names of the ID of a webhook's event, such as `body.id`, `event_id` and `notice.number`. */
const EVENT_ID = /(^|\.)(uu)?id$|event|message|noti[fc]|deliver|webhook|callback/i;

/** Keeps 128 bits of the digest, because every record has several. */
const digestOf = (data: unknown): string => fingerprintOf(data, 'the request').slice(0, 32);

/** Returns the name of a part in which two origins differ, if any. */
export function differenceOf(origin: Origin, stored: unknown): string | undefined {
  if (!isObject(stored)) return undefined;
  return Object.keys(origin).find((name) => origin[name] && stored[name] && origin[name] !== stored[name]);
}

interface Comparison {
  readonly key: string;
  readonly values: readonly KeyValue[];
  /** The `scope` of the decorator. */
  readonly scope: IdempotencyScope | 'global' | undefined;
  readonly scopeOfModule: IdempotencyScope | undefined;
  /** Default: unless the request is a webhook. */
  readonly comparesContent: boolean | undefined;
  readonly callSite: string;
}

/**
 * The origin under a template or a key function.
 *
 * @throws LockKeyError if a scope returns something other than an identity
 */
export async function requestOrigin(incoming: Incoming, comparison: Comparison): Promise<Origin> {
  const { values, scope, scopeOfModule, comparesContent, callSite } = comparison;
  const { transport, request } = incoming;
  const caller = callerOf(incoming);
  const scoped = await (scope === undefined
    ? readScope(scopeOfModule, httpRequestOf(incoming), callSite)
    : readScope(scope, request, callSite));
  const isAnonymous = scoped === undefined && caller.user === undefined;
  const isWebhook = transport === 'http' && readsEventId(values, isAnonymous);
  const identify = (): Origin => {
    if (request === undefined || scope === 'global') return {};
    if (scope !== undefined && scoped !== undefined) return { caller: digestOf([scoped]) };
    // A scope with a typo returns nothing for everybody, who must not count as one caller then.
    const credentials = isAnonymous && !isWebhook && (scope ?? scopeOfModule) ? credentialsOf(request) : [];
    if (!namesAccount(comparison, caller)) return callerOrigin([scoped ?? caller.user, ...credentials], caller);
    return { caller: digestOf([scoped && withoutUser(scoped, caller.user), ...tenantIdsOf(caller)]) };
  };
  return {
    ...identify(),
    ...targetOrigin(incoming, values),
    content: (comparesContent ?? !isWebhook) ? await contentDigest(incoming, caller, values) : undefined,
  };
}

/** The origin under a `header()` key. Its scope may be a user who can switch between tenants. */
export async function headerOrigin(
  incoming: Incoming,
  { scope, comparesContent, callSite }: Pick<Comparison, 'scope' | 'comparesContent' | 'callSite'>,
): Promise<Origin> {
  if (scope === 'global' && !comparesContent) return {};
  const caller = callerOf(incoming);
  const scoped = await readScope(scope, incoming.request, callSite);
  const identity = scoped === undefined ? callerOrigin([], caller) : { caller: digestOf([scoped]) };
  return {
    ...(scope !== 'global' && identity),
    content: comparesContent ? await contentDigest(incoming, caller, []) : undefined,
  };
}

/** Returns what the module's `scope` reads. For a socket, that is the request of its handshake. */
function httpRequestOf({ transport, request }: Incoming): unknown {
  if (transport === 'rpc') return undefined;
  return transport === 'ws' ? property(request, 'request') : request;
}

function callerOf({ transport, context, request }: Incoming): VisibleCaller {
  return visibleCaller(request, transport === 'graphql' && context?.getArgByIndex(2));
}

async function readScope(scope: Comparison['scope'], request: unknown, callSite: string): Promise<string | undefined> {
  if (typeof scope !== 'function' || request === undefined) return undefined;
  const scoped: unknown = await scope(request as never);
  return scoped === undefined || scoped === null ? undefined : checkScope(scoped, callSite);
}

/** Each tenant of the user is a part of its own, because the first call may have created it. */
function callerOrigin(identity: readonly unknown[], { tenantsOfUser, tenantsOfRequest }: VisibleCaller): Origin {
  const parts = tenantsOfUser.map(([name, id]): [string, string] => [`user.${name}`, digestOf(id)]);
  return { caller: digestOf([...identity, ...tenantsOfRequest]), ...Object.fromEntries(parts) };
}

const tenantIdsOf = ({ tenantsOfUser, tenantsOfRequest }: VisibleCaller): string[] => [
  ...tenantsOfUser.map(([, id]) => id),
  ...tenantsOfRequest,
];

/** Whether the key names an account of the caller, whose members then share the result. */
function namesAccount({ key, values }: Comparison, caller: VisibleCaller): boolean {
  return values.some((value) =>
    isFromClient(value)
      ? TENANT_NAME.test(value.text) && tenantIdsOf(caller).some((id) => key.includes(id))
      : TENANT_NAME.test(value.text) || (caller.user !== undefined && /(^|\.)(user|auth)\./.test(value.text)),
  );
}

/** Removes the user's ID from an identity such as `acme:7`. Without that ID, no part is known to be the tenant's. */
function withoutUser(identity: string, user: string | undefined): string {
  return user === undefined ? '' : `:${identity}:`.replace(`:${user}:`, ':');
}

/** Returns the parameters of a route's path and host, except those in the key, whose spelling a pipe may change. */
function targetOrigin({ transport, context }: Incoming, values: readonly KeyValue[]): Origin {
  if (transport !== 'http' || context === undefined) return {};
  const { params } = context.getArgByIndex<HttpRequest>(0);
  const parts = Object.entries({ ...params }).flatMap(([name, value]): [string, string][] =>
    values.some(({ source }) => source?.[0] === 'params' && source[1] === name)
      ? []
      : [[`parameter :${name}`, digestOf(canonicalKey(String(value)))]],
  );
  return { ...Object.fromEntries(parts), host: digestOf(hostParameters(context)) };
}

/**
 * Whether the key is the ID of a webhook's event. That identifies the content, any field of which can differ in a
 * redelivery. A user's request with such a key is rather an action on a resource, as in `pay:<order.id>`.
 */
function readsEventId(values: readonly KeyValue[], isAnonymous: boolean): boolean {
  const names = values.flatMap((value) =>
    value.source === undefined || (isFromClient(value) && value.source[0] !== 'params') ? value.text : [],
  );
  return names.some((name) => (isAnonymous ? EVENT_ID.test(name) : name === 'event.id'));
}

/** Returns the digest of what a request asks for, or `undefined` if that is not data, such as a stream. */
async function contentDigest(
  incoming: Incoming,
  caller: VisibleCaller,
  values: readonly KeyValue[],
): Promise<string | undefined> {
  const significant = (part: 'body' | 'query', data: unknown): unknown => {
    if (!isObject(data) || Array.isArray(data) || ArrayBuffer.isView(data)) return data ?? {};
    // A message often has its user as a field.
    const { user } = data;
    const isOmitted = (name: string): boolean =>
      ATTEMPT_FIELD.test(name) ||
      (TOKEN_FIELD.test(name) && (caller.user !== undefined || isObject(user))) ||
      values.some(({ source }) => source?.join() === `${part},${name}`);
    return omit(isObject(user) ? { ...data, user: omit(user, (name) => TOKEN_CLAIM.test(name)) } : data, isOmitted);
  };
  const body = significant('body', incoming.body);
  if (incoming.transport !== 'http') return lenientDigest(body);
  const request = incoming.request as HttpRequest;
  // A pipe may have moved the file of an upload.
  const uploads = await uploadsOf(request).catch(() => 'unavailable');
  return lenientDigest([significant('query', request.query), body, uploads]);
}

function omit(data: object, isOmitted: (name: string) => boolean): object {
  return Object.fromEntries(Object.entries(data).filter(([name]) => !isOmitted(name)));
}

function lenientDigest(data: unknown): string | undefined {
  // A DTO or an int64 of gRPC is not plain data, but has a JSON form.
  for (const read of [() => data, () => JSON.parse(JSON.stringify(data)) as unknown]) {
    try {
      return digestOf(read());
    } catch {
      // Tries the next form.
    }
  }
  return undefined;
}
