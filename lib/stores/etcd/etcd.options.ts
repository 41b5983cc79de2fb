import {
  LARGEST_PORT,
  nested,
  optionError,
  readOptions,
  rules,
  show,
  type Duration,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import { clientProblem, type EtcdClient } from './etcd.client.js';

/** Certificates for TLS, in PEM form. */
export interface EtcdCredentials {
  readonly rootCertificate: Buffer;
  readonly privateKey?: Buffer | undefined;
  readonly certChain?: Buffer | undefined;
}

/** How to reach etcd: exactly one of `client` and `hosts`. */
export interface EtcdStoreOptions {
  /**
   * An `Etcd3` of etcd3 1.x of your own. It stays yours: it is never closed, and its options are never changed. It chooses the
   * member for each call by itself, at random; prefer `hosts` where there are several.
   */
  readonly client?: EtcdClient | undefined;
  /**
   * The members' client URLs, such as `'http://localhost:2379'`, `'https://…'` for TLS. The store makes its own clients of
   * etcd3, one a member, and closes them at shutdown.
   */
  readonly hosts?: string | readonly string[] | undefined;
  /** For `hosts`: user and password of etcd's own authentication. */
  readonly auth?: { readonly username: string; readonly password: string } | undefined;
  /** For `hosts`: certificates for TLS. */
  readonly credentials?: EtcdCredentials | undefined;
  /** For `hosts`: further options of etcd3, such as `grpcOptions`. */
  readonly options?: Readonly<Record<string, unknown>> | undefined;
  /** What every name begins with, followed by a slash. Processes share locks when they share it. @default 'lock' */
  readonly prefix?: string | undefined;
  /** How long one request may take, all members that were tried included, before etcd counts as unavailable. @default '2s' */
  readonly commandTimeout?: Duration | undefined;
  /** How often a waiting process looks by itself. It is woken by a watch; this bounds what a lost event costs. @default '5s' */
  readonly pollInterval?: Duration | undefined;
  /** How long the first connection may take. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
}

const SHAPE = {
  place: 'etcdStore',
  example: "{ hosts: 'http://localhost:2379' }, or { client } with a client of your own",
  either: ['client', 'hosts'],
  onlyWithAddress: {
    auth: 'A client has its own',
    credentials: 'A client has its own',
    options: 'A client has its own',
  },
} as const;

const LONGEST_PREFIX = 200;
const secretText = rules.secret<string>(
  'a text that is not empty',
  (value) => typeof value === 'string' && value !== '',
);
const buffer = rules.secret<Buffer>('a Buffer', (value) => Buffer.isBuffer(value));

const RULES = {
  client: rules.optional(rules.must<EtcdClient>('an `Etcd3` of etcd3 1.x', clientProblem)),
  hosts: rules.optional(hosts),
  auth: rules.optional(nested('an object { username, password }', { username: secretText, password: secretText })),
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
      `a text of 1 to ${LONGEST_PREFIX} characters that neither begins nor ends with a slash or a space`,
      (value) =>
        typeof value === 'string' &&
        value.length <= LONGEST_PREFIX &&
        /^[^/\s](.*[^/\s])?$/s.test(value) &&
        value.isWellFormed(),
    ),
  ),
  commandTimeout: rules.durationOr(2_000),
  pollInterval: rules.durationOr(5_000),
  connectTimeout: rules.durationOr(5_000),
} satisfies RulesFor<EtcdStoreOptions>;

export type EtcdSettings = Values<typeof RULES>;

/** @throws LockOptionsError */
export function readEtcdOptions(given: EtcdStoreOptions): EtcdSettings {
  const settings = readOptions(SHAPE, RULES, given);
  const { hosts = [], credentials } = settings;
  if (credentials !== undefined && !hosts.some(isTls) && hosts.some((host) => /^http:/i.test(host))) {
    throw optionError(SHAPE.place, "credentials are for TLS, but hosts begin with 'http:'. Use 'https:'");
  }
  return settings;
}

/** Never shows what it was given: somebody may have put a password in it. */
function hosts(value: unknown, name: string, place: string): readonly string[] {
  const all: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (all.length === 0) throw optionError(place, `${name} is empty. Give at least one, such as http://localhost:2379`);
  const checked = all.map((host) => {
    if (typeof host !== 'string' || !/^(https?:\/\/)?(\[[0-9a-f:]+\]|[^\s/:@]+):\d+\/?$/i.test(host)) {
      const what = typeof host === 'string' ? 'one that' : `${show(host)}, which`;
      throw optionError(place, `${name} has ${what} is not like http://localhost:2379`);
    }
    if (Number(/:(\d+)\/?$/.exec(host)?.[1]) > LARGEST_PORT) {
      throw optionError(place, `${name} has a port above ${LARGEST_PORT}`);
    }
    return host.replace(/\/$/, '');
  });
  if (checked.some(isTls) && !checked.every(isTls)) {
    throw optionError(place, `${name} mixes https: with others. Use it for all or for none`);
  }
  return [...new Set(checked)];
}

function isTls(host: string): boolean {
  return /^https:/i.test(host);
}
