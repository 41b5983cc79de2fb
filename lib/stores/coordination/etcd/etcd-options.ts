import {
  hasMethod,
  MAX_PORT,
  nested,
  optionError,
  readOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../../../core/options/index.js';
import { show } from '../../../utils/show.js';
import { DATA_LOSS_RULES, type DataLossOptions } from '../../common/data-loss.js';
import type { EtcdClient } from './etcd-driver.js';
import { internalsProblem } from './etcd3-internals.js';

/** TLS certificates, in PEM format. */
export interface EtcdCredentials {
  readonly rootCertificate: Buffer;
  readonly privateKey?: Buffer | undefined;
  readonly certChain?: Buffer | undefined;
}

/** The options of {@link etcdStore}. Exactly one of `client` and `hosts` is required. */
export interface EtcdStoreOptions extends DataLossOptions {
  /**
   * An existing `Etcd3` client (etcd3 1.1), which the store never closes or reconfigures.
   *
   * Prefer `hosts`. This client picks a random member for each call, and avoids one for 5 s after three failures, so an
   * outage can lose locks with a `ttl` below 15 s. With authentication, it logs in again for each call that finds its
   * token expired, on a connection that it never replaces, and cannot start while its first host is silent.
   */
  readonly client?: EtcdClient | undefined;
  /**
   * The client URLs of the members, such as `'http://localhost:2379'`, `'https://…'` for TLS, or `'unix:/path'`. The
   * store uses one member until it fails. Attempts to connect to an unresponsive one accumulate, about one every
   * `commandTimeout`. Behind etcd's gRPC proxy, which delays keep-alives, use a `ttl` of 10 s or more.
   */
  readonly hosts?: string | readonly string[] | undefined;
  /** The credentials for etcd authentication. Only with `hosts`. */
  readonly auth?: { readonly username: string; readonly password: string } | undefined;
  /** The TLS certificates. Only with `hosts`. */
  readonly credentials?: EtcdCredentials | undefined;
  /** Further etcd3 options, such as `grpcOptions`. Only with `hosts`. */
  readonly options?: Readonly<Record<string, unknown>> | undefined;
  /**
   * The prefix of all etcd keys, without a trailing slash. Processes with the same prefix share their locks; `app` and
   * `app/billing` share none. A key's entries are below `<prefix>/<SHA-256 of the key>/`, and the markers of leases
   * below `<prefix>/sessions/`.
   * @default 'lock'
   */
  readonly prefix?: string | undefined;
  /** The timeout of a request, including retries on other members. Leave time for a leader election. @default '2s' */
  readonly commandTimeout?: Duration | undefined;
  /** How often a waiter polls, in case a watch event was lost. @default '5s' */
  readonly pollInterval?: Duration | undefined;
  /** The timeout of the first connection. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
}

const SHAPE = {
  callSite: 'etcdStore',
  example: "{ hosts: 'http://localhost:2379' }, or { client } with a client of your own",
  either: ['client', 'hosts'],
  onlyWithAddress: {
    auth: 'A client has its own',
    credentials: 'A client has its own',
    options: 'A client has its own',
  },
} as const;

const MAX_PREFIX_LENGTH = 200;
const secretString = rules.must<string>('a non-empty string', (value) => {
  if (typeof value === 'string' && value !== '') return undefined;
  // YAML parses a password of digits as a number.
  return typeof value === 'number' ? 'a number' : show(value);
});
const buffer = rules.secret<Buffer>('a Buffer', (value) => Buffer.isBuffer(value));

const RULES = {
  client: rules.optional(rules.must<EtcdClient>('an `Etcd3` of etcd3 1.1', clientProblem, 'Otherwise, pass hosts')),
  hosts: rules.optional(readHosts),
  auth: rules.optional(nested('an object { username, password }', { username: secretString, password: secretString })),
  credentials: rules.optional(
    nested('an object { rootCertificate, privateKey, certChain }', {
      rootCertificate: buffer,
      privateKey: rules.optional(buffer),
      certChain: rules.optional(buffer),
    }),
  ),
  options: rules.withDefault({}, rules.object),
  prefix: rules.withDefault(
    'lock',
    rules.check<string>(
      `a string of 1 to ${MAX_PREFIX_LENGTH} characters that neither begins nor ends with a slash or a space`,
      (value) =>
        typeof value === 'string' &&
        value.length <= MAX_PREFIX_LENGTH &&
        /^[^/\s](.*[^/\s])?$/s.test(value) &&
        value.isWellFormed(),
    ),
  ),
  commandTimeout: rules.durationOr(2_000),
  pollInterval: rules.durationOr(5_000),
  connectTimeout: rules.durationOr(5_000),
  ...DATA_LOSS_RULES,
} satisfies RulesFor<EtcdStoreOptions>;

export type EtcdSettings = Values<typeof RULES>;

export function readEtcdOptions(given: EtcdStoreOptions): EtcdSettings {
  const settings = readOptions(SHAPE, RULES, given);
  const { hosts = [], credentials, options } = settings;
  // In `options`, these would bypass the store's validation, its login and its choice of a member.
  const misplaced = ['hosts', 'auth', 'credentials'].find((name) => options[name] !== undefined);
  if (misplaced !== undefined) {
    throw optionError(SHAPE.callSite, `options.${misplaced} is not supported. Set ${misplaced} beside options`);
  }
  if (credentials !== undefined && !hosts.some(isTls) && hosts.some((host) => /^http:/i.test(host))) {
    throw optionError(SHAPE.callSite, "credentials are for TLS, but hosts begin with 'http:'. Use 'https:'");
  }
  return settings;
}

function clientProblem(client: unknown): string | undefined {
  if (!hasMethod(client, 'close')) {
    // The gRPC calls of a namespace would bypass its prefix.
    return hasMethod(client, 'namespace') ? 'a namespace of a client' : show(client);
  }
  const { maintenance } = client as { maintenance?: unknown };
  return hasMethod(maintenance, 'status') ? internalsProblem(client as EtcdClient) : show(client);
}

const HOST_FORMATS = [
  /^(https?:\/\/|dns:(\/\/\/)?)?(\[[0-9a-f:.]+\]|[^\s/:@?#=,]+):\d+\/?$/i,
  // gRPC's default port is 443, even without TLS.
  /^https:\/\/[^\s/:@?#=,]+\/?$/i,
  /^unix:[^@?]+$/,
];

/** Text that etcd3 would take for a part of the host name, and the advice for it. */
const MISPLACED: readonly (readonly [RegExp, string])[] = [
  [/@/, 'Pass a user and a password as auth'],
  [/[?#]/, 'A host takes no parameters. For TLS, use https: and credentials, and for a login, auth'],
  [/,/, 'Pass several hosts as an array'],
  [/[^/:]\/[^/]/, 'A host takes no path. To keep applications apart, set prefix'],
];

/** Errors never include a host, because it may contain a password. */
function readHosts(value: unknown, name: string, callSite: string): readonly string[] {
  const all: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (all.length === 0)
    throw optionError(callSite, `${name} is empty. Give at least one, such as http://localhost:2379`);
  const checked = all.map((host) => {
    if (typeof host !== 'string' || !HOST_FORMATS.some((format) => format.test(host))) {
      const what = typeof host === 'string' ? 'one that' : `${show(host)}, which`;
      const [, fix] = MISPLACED.find(([pattern]) => typeof host === 'string' && pattern.test(host)) ?? [];
      throw optionError(callSite, `${name} has ${what} is not like http://localhost:2379${fix ? `. ${fix}` : ''}`);
    }
    if (Number(/:(\d+)\/?$/.exec(host)?.[1]) > MAX_PORT) {
      throw optionError(callSite, `${name} has a port above ${MAX_PORT}`);
    }
    // etcd3 recognizes the scheme only in lower case.
    return host.replace(/\/$/, '').replace(/^https?:\/\//i, (scheme) => scheme.toLowerCase());
  });
  if (checked.some(isTls) && !checked.every(isTls)) {
    throw optionError(callSite, `${name} mixes https: with other schemes. Use https: for all hosts or for none`);
  }
  return [...new Set(checked)];
}

function isTls(host: string): boolean {
  return /^https:/i.test(host);
}
