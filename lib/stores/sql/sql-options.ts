import { unescape } from 'node:querystring';
import {
  CHECK_VARIABLE,
  isObject,
  optionError,
  requireHost,
  requirePort,
  rules,
  serverUrl,
  type Duration,
  type Rule,
  type ServerUrl,
} from '../../core/options/index.js';
import { copyOf } from '../../sql-access/libraries/common/settings.js';
import { recognize } from '../../sql-access/libraries/index.js';
import { DEFAULT_TABLES, lockTables } from '../../sql-access/table-names.js';
import { show } from '../../utils/show.js';
import { DATA_LOSS_RULES, type DataLossOptions } from '../common/data-loss.js';
import { plainWord, type Refuse } from '../common/url-parameters.js';
import { isTlsKey } from './url/url-tls.js';

/** The options that the PostgreSQL and MySQL stores have in common. */
export interface SqlServerOptions extends DataLossOptions {
  /**
   * The name of the lock table, and the prefix of related tables. It has at most 48 characters. Processes must use the
   * same name to exclude each other.
   *
   * @default 'distributed_lock'
   */
  readonly table?: string | undefined;
  /**
   * Whether to create missing tables at start-up. If `false`, run `postgresSchema()` or `mysqlSchema()` in a migration.
   * If the table of locks or records is dropped later, calls fail until it exists again. A running store recreates it
   * only with `allowDataLoss`, or if `NODE_ENV` is `development` or `test`.
   *
   * @default true
   */
  readonly createTable?: boolean | undefined;
  /**
   * The timeout of one statement, after which the server counts as unavailable. The store then terminates the session,
   * so that retries do not pile up, and PostgreSQL logs `terminating connection due to administrator command`. That is
   * not possible behind a pooler or a proxy, or after `SET ROLE` on PostgreSQL, so set the server's own timeouts there.
   *
   * @default '1s'
   */
  readonly commandTimeout?: Duration | undefined;
  /**
   * The timeout for obtaining a connection, including the wait in the store's pool. Keep it shorter than `wait`, or a
   * call times out first, and its error cannot say why. A longer timeout also delays the recovery from a failover. If a
   * pooler has no free server connection, an attempt can last 30 s.
   *
   * @default '4s'
   */
  readonly connectTimeout?: Duration | undefined;
  /**
   * The size of the store's pool. A lock needs a connection only while one of its statements runs. One extra connection
   * terminates statements that have timed out. Under overload, renewals go first, and excess calls fail with
   * `LockUnavailableError`.
   *
   * Connections close after two idle minutes at most, and the next call's login counts towards its `wait`. MySQL's
   * `Aborted_clients` and MariaDB's `Aborted connection` for such a close are harmless.
   *
   * @default 10; 5 with `pool`
   */
  readonly maxConnections?: number | undefined;
}

const POOL_SIZE = 10;
const SIDE_POOL_SIZE = 5;
const MAX_POOL_SIZE = 10_000;

export const SQL_SERVER_RULES = {
  table: rules.withDefault(DEFAULT_TABLES.locks, lockTables),
  createTable: rules.withDefault(true, rules.bool),
  commandTimeout: rules.durationOr(1_000),
  // Shorter than the default `wait`, so that a call can report why it has no connection.
  connectTimeout: rules.durationOr(4_000),
  maxConnections: rules.optional(rules.count(1, MAX_POOL_SIZE)),
  ...DATA_LOSS_RULES,
};

export type DriverConfig = Readonly<Record<string, unknown>>;

/** The options with which pg, mysql2 and TypeORM take a URL. Each ignores those of the others. */
const URL_OPTIONS = ['connectionString', 'uri', 'url'] as const;
type UrlOption = (typeof URL_OPTIONS)[number];
const ADDRESS_OPTIONS = ['host', 'port', 'database', 'socketPath'];
const CLIENT_ADVICE =
  "Pass the URL or the options of its database, or pass a driver's pool or an ORM as the option pool";

/** Returns a rule for a URL or the driver's options. Its errors omit the value, which may contain a password. */
export function connection(
  url: ServerUrl,
  urlOption: UrlOption,
  translate: (url: string, ssl: unknown, refuse: Refuse) => DriverConfig,
): Rule<DriverConfig> {
  const readUrl = serverUrl(url);
  const object = rules.secret<DriverConfig>('a URL or an object', isObject);
  return (value, name, callSite) => {
    const optionsFor = (given: unknown, path: string, ssl?: unknown): DriverConfig =>
      translate(readUrl(given, path, callSite), ssl, (problem) => optionError(callSite, `${path} ${problem}`));
    if (typeof value === 'string' || value instanceof URL) return optionsFor(value, name);
    const client = recognize(value);
    // The driver would find no address in it, and connect to its default server.
    if (client) throw optionError(callSite, `${name} is ${client.name}. ${CLIENT_ADVICE}`);
    const config = object(value, name, callSite);
    const inherited = ADDRESS_OPTIONS.find((option) => config[option] && !Object.hasOwn(config, option));
    if (inherited !== undefined)
      throw optionError(
        callSite,
        `the driver would ignore ${name}.${inherited}, which is a getter of a class or otherwise inherited. Pass a plain object`,
      );
    const ignored = URL_OPTIONS.find((option) => option !== urlOption && config[option]);
    if (ignored !== undefined) {
      throw optionError(
        callSite,
        `the driver would ignore ${name}.${ignored}. Pass the URL as ${name}, or as ${name}.${urlOption}`,
      );
    }
    const forTls = Object.keys(config).find(
      (option) => option !== 'ssl' && isTlsKey(plainWord(option)) && config[option],
    );
    if (forTls !== undefined)
      throw optionError(callSite, `the driver would ignore ${name}.${forTls}. Set ${name}.ssl instead`);
    if (!config[urlOption]) {
      requireAddress(config, name, callSite);
      return copyOf(config);
    }
    const options = optionsFor(config[urlOption], `${name}.${urlOption}`, config['ssl']);
    refuseContradiction(config, parseAddress(String(options[urlOption])), urlOption, name, callSite);
    return { ...copyOf(config), ...options };
  };
}

/** Refuses a second address beside a URL. mysql2 prefers the options, and pg ignores even those that the URL lacks. */
function refuseContradiction(
  config: DriverConfig,
  url: Address,
  urlOption: UrlOption,
  name: string,
  callSite: string,
): void {
  // The port that pg uses for a URL without one.
  const inUrl = urlOption === 'connectionString' ? { ...url, port: url.port || 5432 } : url;
  const contradicts = (part: 'host' | 'port' | 'database'): boolean => {
    const option = config[part] as Address[typeof part];
    const isCompleted = !inUrl[part] && urlOption === 'uri';
    return Boolean(option) && !isCompleted && String(option) !== unescape(String(inUrl[part])).replace(/^\[|\]$/g, '');
  };
  const part = (['host', 'port', 'database'] as const).find(contradicts);
  if (part === undefined) return;
  throw optionError(callSite, `${name}.${part} differs from ${name}.${urlOption}. Set it only in the URL`);
}

/**
 * Refuses an address that is present but empty, which would select the driver's default server. An omitted one may come
 * from variables such as `PGHOST`.
 */
function requireAddress(config: DriverConfig, name: string, callSite: string): void {
  const requireSet = (option: string): void => {
    if (!(option in config) || config[option]) return;
    const problem = `${name}.${option} is ${show(config[option])}, but must be set, or be left out`;
    throw optionError(callSite, `${problem}. ${CHECK_VARIABLE}`);
  };
  requireSet('database');
  if (config['socketPath'] || config['stream']) return;
  if ('host' in config) requireHost(config['host'], `${name}.host`, callSite);
  else [...URL_OPTIONS, 'socketPath'].forEach(requireSet);
  if ('port' in config) requirePort(config['port'], `${name}.port`, callSite);
}

type Address = Partial<
  Record<'uri' | 'connectionString' | 'host' | 'port' | 'database' | 'socketPath', string | number | undefined>
>;

/** Returns the host, port and database, without credentials. */
export function addressOf(config: unknown, defaults: Address): string {
  const given = Object(config) as Address;
  const { host, port, database, socketPath } = {
    ...given,
    ...parseAddress(String(given.uri ?? given.connectionString)),
  };
  const server = socketPath ?? `${host || defaults.host || 'localhost'}:${port || defaults.port}`;
  const name = database || defaults.database;
  return name ? `${server}/${name}` : String(server);
}

/**
 * A malformed URL, such as `user:password@host/database`, leaves its password in the host or the database, where errors
 * would show it.
 */
export function refuseMisreadUrl(config: unknown, callSite: string): void {
  const given = Object(config) as Address;
  const fromUrl = parseAddress(String(given.uri ?? given.connectionString));
  const { host, database, socketPath } = { ...given, ...fromUrl };
  // The name of a folder, or of a database outside a URL, may have an '@'.
  const hasCredentials =
    /^[^/].*@/s.test(String(host)) ||
    /[:/].*@|@.*[:/]/s.test(String(database)) ||
    String(fromUrl.database).includes('@');
  if (!hasCredentials && !/(password|pwd)\s*=/i.test([host, database, socketPath].join())) return;
  throw optionError(
    callSite,
    'the host or the database contains credentials, or a whole address. A URL must begin with its protocol, and have ' +
      "%40 for '@', %2F for '/', %3F for '?' and %23 for '#' in its password",
  );
}

function parseAddress(text: string): Address {
  if (text.startsWith('/')) {
    const [host, database] = text.split(' ');
    return { host, database };
  }
  // pg accepts credentials without a host, but `URL` does not.
  const parsable = text.replace(/\/\/[^/?#]*@(?=\/[^@?]*(\?|$))/, '//');
  if (!URL.canParse(parsable)) return {};
  const { protocol, hostname, port, pathname, searchParams } = new URL(parsable);
  const query = Object.fromEntries(searchParams);
  if (protocol === 'socket:') return { ...query, host: pathname, database: query['db'] };
  return { host: unescape(hostname), port, ...query, database: pathname.slice(1) };
}

export function requireStreamFactory(config: DriverConfig | undefined, callSite: string): void {
  if (!config?.['stream'] || typeof config['stream'] === 'function') return;
  throw optionError(
    callSite,
    "the driver's option stream is a single stream, but the store opens several connections. " +
      'Pass a function that returns a new stream',
  );
}

/** @param driverOption the driver's own option for that size */
export function poolSizeOf(
  options: { readonly pool: unknown; readonly config: DriverConfig; readonly maxConnections: number | undefined },
  driverOption: string,
  callSite: string,
): number {
  const { pool, config, maxConnections } = options;
  const size = Number(config[driverOption]);
  const isLimited = size > 0 && size < Infinity;
  if (!isLimited) return maxConnections ?? (pool ? SIDE_POOL_SIZE : POOL_SIZE);
  if (maxConnections === undefined) return size;
  throw optionError(
    callSite,
    `maxConnections and connection.${driverOption} both set the size of the pool. Leave one out`,
  );
}
