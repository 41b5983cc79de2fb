import {
  LARGEST_PORT,
  optionError,
  readOptions,
  rules,
  show,
  type Duration,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import { clientProblem, type ClientCalls, type ZookeeperAcl, type ZookeeperClient } from './zookeeper.client.js';

/** Credentials for `addAuthInfo()`. */
export interface ZookeeperAuth {
  /** Such as `'digest'`. */
  readonly scheme: string;
  /** For `digest`: `'user:password'`. */
  readonly auth: string | Buffer;
}

/** How to reach ZooKeeper: exactly one of `connectionString` and `client`. */
export interface ZookeeperStoreOptions {
  /**
   * `'host:port,host:port'`, with a chroot behind it if you like: `'zk1:2181,zk2:2181,zk3:2181/app'`. The store makes its own
   * client of node-zookeeper-client, a new one whenever a session has expired, and closes it at shutdown.
   */
  readonly connectionString?: string | undefined;
  /**
   * A client of your own, connected by you. It stays yours: it is never closed, and its options are never changed; a connection of it
   * that has gone silent is cut, so that it connects again. Locks live in its session. Once that has expired, which such a client never recovers
   * from, every call fails as unavailable: only you can make a new client.
   */
  readonly client?: ZookeeperClient | undefined;
  /**
   * How long the servers keep a session, and with it every lock, of a process from which they receive nothing. With a `connectionString`;
   * the servers may change it to what they allow, 2 to 20 of their ticks unless configured otherwise. @default '10s'
   */
  readonly sessionTimeout?: Duration | undefined;
  /** Credentials, with a `connectionString`. */
  readonly auth?: readonly ZookeeperAuth[] | undefined;
  /**
   * The ACL of every node that is made, such as `ACL.CREATOR_ALL_ACL` of node-zookeeper-client. @default anyone may do anything,
   * which is ZooKeeper's own
   */
  readonly acl?: readonly ZookeeperAcl[] | undefined;
  /** The path, below the chroot if there is one, that all locks are under. It is made if it is missing. @default '/locks' */
  readonly root?: string | undefined;
  /** How long one request may take before ZooKeeper counts as unavailable. @default '2s' */
  readonly commandTimeout?: Duration | undefined;
  /** How long the first connection may take. @default '5s' */
  readonly connectTimeout?: Duration | undefined;
  /** How often a waiting process looks by itself. It is woken by a watch; this bounds what a lost event would cost. @default '5s' */
  readonly pollInterval?: Duration | undefined;
  /**
   * The servers' `tickTime`. Twice a tick a follower tells its leader which sessions are alive, so that this decides
   * how soon a sign of life counts. @default half of the session's time, at most 3 s, which is ZooKeeper's default
   */
  readonly tickTime?: Duration | undefined;
}

const SHAPE = {
  place: 'zookeeperStore',
  example: "{ connectionString: 'host:2181,host:2181' }, or { client } with a client of your own",
  either: ['client', 'connectionString'],
  onlyWithAddress: { sessionTimeout: 'A client has its own', auth: 'Call addAuthInfo() of your client' },
} as const;

const isAcl = (item: unknown): boolean => typeof (Object(item) as { toRecord?: unknown }).toRecord === 'function';

const RULES = {
  client: rules.optional(
    rules.must<ClientCalls>('what createClient() of node-zookeeper-client returns', clientProblem),
  ),
  connectionString: rules.optional(readConnectionString),
  sessionTimeout: rules.durationOr(10_000, 100),
  auth: rules.withDefault([], readAuth),
  acl: rules.optional(
    rules.check<readonly ZookeeperAcl[]>(
      'an array of ACLs of node-zookeeper-client that is not empty',
      (value) => Array.isArray(value) && value.length > 0 && value.every(isAcl),
    ),
  ),
  root: rules.withDefault(
    '/locks',
    rules.check<string>(
      "an absolute path such as '/locks' that does not end in a slash and is not below '/zookeeper'",
      (value) => isPath(value) && !/^\/zookeeper(\/|$)/.test(value),
    ),
  ),
  commandTimeout: rules.durationOr(2_000),
  connectTimeout: rules.durationOr(5_000),
  pollInterval: rules.durationOr(5_000),
  tickTime: rules.optional(rules.duration({ min: 1 })),
} satisfies RulesFor<ZookeeperStoreOptions>;

export type ZookeeperSettings = Values<typeof RULES>;

/** @throws LockOptionsError */
export function readZookeeperOptions(given: ZookeeperStoreOptions): ZookeeperSettings {
  const settings = readOptions(SHAPE, RULES, given);
  const { client, sessionTimeout, tickTime = 0 } = settings;
  if (client === undefined && 2 * tickTime > sessionTimeout) {
    throw optionError(
      SHAPE.place,
      `tickTime is ${tickTime} ms, but no server grants a session shorter than twice that, and sessionTimeout is ${sessionTimeout} ms`,
    );
  }
  return settings;
}

// The library takes no IPv6 addresses, and what is behind the first slash as the chroot.
const HOSTS = /^[^\s,:/[\]@]+(:\d{1,5})?(,[^\s,:/[\]@]+(:\d{1,5})?)*$/;

/** Never shows what cannot be read: somebody may have put a password in it. */
function readConnectionString(value: unknown, name: string, place: string): string {
  const wrong = (problem: string) => optionError(place, `${name} ${problem}`);
  const unreadable = (what: string) =>
    wrong(
      `${what}, but must look like 'host:2181,host:2181' or 'host:2181,host:2181/chroot', with names or IPv4 addresses`,
    );
  if (typeof value !== 'string') throw unreadable(`is ${show(value)}`);
  if (value === '') throw unreadable('is empty');
  const [servers = '', ...below] = value.split('/');
  const chroot = `/${below.join('/')}`;
  const portless = servers.split(',').find((server) => !server.includes(':'));
  // What looks like a server is the beginning of a password.
  const cut = portless !== undefined && chroot.includes('@');
  if (!HOSTS.test(servers) || cut) throw unreadable('cannot be read');
  if (portless !== undefined) throw wrong(`has '${portless}' without a port, but must look like 'host:2181,host:2181'`);
  const port = servers.match(/(?<=:)\d+/g)?.find((each) => Number(each) < 1 || Number(each) > LARGEST_PORT);
  if (port !== undefined) throw wrong(`has the port ${port}, but must have one from 1 to ${LARGEST_PORT}`);
  if (chroot.includes(',')) {
    throw wrong("has a comma in its chroot, but the chroot is given once, at the end: 'host:2181,host:2181/chroot'");
  }
  if (chroot !== '/' && !isPath(chroot)) throw unreadable('cannot be read');
  return value;
}

function readAuth(value: unknown, name: string, place: string): readonly ZookeeperAuth[] {
  const wrong = (problem: string) => optionError(place, `${name}${problem}`);
  // What it was given is not shown: it may be a password.
  if (!Array.isArray(value)) throw wrong(' must be an array of { scheme, auth }');
  for (const item of value as unknown[]) {
    const { scheme, auth } = Object(item) as { scheme?: unknown; auth?: unknown };
    if (typeof scheme !== 'string' || scheme === '') throw wrong(`: a scheme is ${show(scheme)}, but must be a text`);
    if (typeof auth !== 'string' && !Buffer.isBuffer(auth)) {
      throw wrong(`: the credentials of '${scheme}' must be a text, such as 'user:password', or a Buffer`);
    }
    if (scheme === 'digest' && !auth.toString().includes(':')) {
      throw wrong(`: the credentials of 'digest' have no password. They must look like 'user:password'`);
    }
  }
  return value as ZookeeperAuth[];
}

/** What every server takes for a path other than `/`. */
function isPath(value: unknown): value is string {
  if (typeof value !== 'string' || !value.startsWith('/')) return false;
  return value
    .slice(1)
    .split('/')
    .every((name) => name !== '' && name !== '.' && name !== '..' && !/\p{Cc}|\p{Cs}|\p{Co}|\p{Cn}/u.test(name));
}
