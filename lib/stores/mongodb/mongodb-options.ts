import { unescape } from 'node:querystring';
import {
  describeUndefinedAddress,
  hasMethod,
  isObject,
  optionError,
  readOptions,
  rules,
  serverUrl,
  type Duration,
  type RulesFor,
} from '../../core/options/index.js';
import { BEFORE_CHANGING_STORE } from '../../utils/pages.js';
import { splitUrl, type UrlParameter } from '../common/url-parameters.js';

/**
 * The options of {@link mongodbStore} and {@link mongodbRecords}.
 * @experimental It can change in any release.
 */
export interface MongodbOptions {
  /**
   * The `mongodb://` or `mongodb+srv://` connection string. The store creates its own client, so locks do not wait
   * behind your queries. `undefined` is refused, so that an unset variable is found at start-up.
   */
  readonly url: string | URL | undefined;
  /** The name of the database. @default the database in `url` */
  readonly database?: string | undefined;
  /**
   * The name of the collection. Processes share locks only in the same one. The start-up creates it, with a TTL index
   * on `sweepAt` that deletes expired documents. Mongoose's `syncIndexes()` leaves that index alone. Dropping the
   * collection loses all locks or records, and only the next start restores the index. Do not write to the collection
   * in your own transactions: an open one delays other keys too.
   * @default 'distributed_lock' for locks, and 'idempotency_record' for records
   */
  readonly collection?: string | undefined;
  /**
   * Further options of the driver's `MongoClient`. The store does not see those of Mongoose, so repeat `tls` here, or
   * it connects without TLS. `maxPoolSize` defaults to 20, and `maxIdleTimeMS` to 60,000.
   *
   * Here and in `url`, the store overrides read and write concerns, the read preference, retryable writes, timeouts,
   * `minPoolSize` and the options for decoding BSON. On a standalone server after 7.0, it waits for the journal, which
   * the in-memory storage engine refuses.
   */
  readonly options?: object | undefined;
  /** The timeout of one command, including its replication, which can take 2 s after a failover. @default '5s' */
  readonly commandTimeout?: Duration | undefined;
  /** The timeout for finding the primary, and for obtaining a connection to it. @default '4s' */
  readonly connectTimeout?: Duration | undefined;
}

export interface MongodbSettings {
  readonly callSite: string;
  readonly url: string;
  readonly parameters: readonly UrlParameter[];
  /** The hosts and the database, without credentials. */
  readonly address: string;
  readonly description: string;
  readonly database: string;
  readonly collection: string;
  /** If false, the collection must exist, and the start-up writes nothing. */
  readonly createCollection: boolean;
  readonly options: Readonly<Record<string, unknown>>;
  readonly commandTimeout: number;
  readonly connectTimeout: number;
}

/**
 * A frozen primary stops writes for up to 30 s, and a lease may be a third old by then. A standalone server has the
 * same default: only a connection shows the topology, and development should not differ from production.
 */
export const DEFAULT_TTL_MS = 60_000;

interface MongodbUrl extends Record<'text' | 'hosts' | 'database', string> {
  readonly parameters: readonly UrlParameter[];
}

/** The options for certificates. None of them turns TLS on. */
const TLS_FILES = /^(tls(CA|CRL|CertificateKey)File|ssl(CA|CRL|Cert|Key)|ca|cert|key|pfx|secureContext)$/i;

const EXAMPLE_URL = "'mongodb://user:password@host:27017/database'";

/** Methods that identify Mongoose, its connection, a `MongoClient` or a `Db`. */
const CLIENT_METHODS = ['createConnection', 'collection', 'db'];

const checkUrl = serverUrl({
  protocols: ['mongodb:', 'mongodb+srv:'],
  example: EXAMPLE_URL,
  databaseAdvice: 'Do the same in a database name',
  problem: ({ hostname }) => (hostname === '' ? 'has no host' : undefined),
});

const databaseName = rules.text(
  'a name of 1 to 63 characters without spaces or any of / \\ . " $',
  /^[^\s/\\."$\0]{1,63}$/,
);

const RULES = {
  url: readUrl,
  database: rules.optional(databaseName),
  collection: rules.optional(
    rules.text("a name without '$' that does not begin with 'system.'", /^(?!system\.)[^$\0]+$/),
  ),
  options: rules.withDefault({}, rules.object),
  commandTimeout: rules.durationOr(5_000),
  // Shorter than the default `wait`, so that a call reports the connection error before it times out.
  connectTimeout: rules.durationOr(4_000),
} satisfies RulesFor<MongodbOptions>;

export function readMongodbOptions(
  given: MongodbOptions,
  callSite: string,
  defaultCollection: string,
): MongodbSettings {
  const values: unknown[] = isObject(given) ? [given, ...Object.values(given)] : [];
  if (values.some((value) => CLIENT_METHODS.some((method) => hasMethod(value, method)))) {
    throw optionError(
      callSite,
      'a Mongoose connection or a MongoDB client is given, but the store creates its own client. ' +
        'Pass the URI instead: { url: process.env.MONGODB_URI }',
    );
  }
  const settings = readOptions({ callSite, example: `{ url: ${EXAMPLE_URL} }` }, RULES, given);
  const { url, options, collection = defaultCollection } = settings;
  if (options['dbName'] !== undefined) throw optionError(callSite, 'options.dbName has no effect. Pass it as database');
  refuseIgnored(url, options, callSite);
  // The driver would use the database `test`.
  if (settings.database === undefined && url.database === '') {
    throw optionError(callSite, 'url names no database. Set the option database');
  }
  const database = settings.database ?? databaseName(url.database, 'the database in url', callSite);
  const address = `${url.hosts}/${database}`;
  return {
    ...settings,
    callSite,
    url: url.text,
    parameters: url.parameters,
    address,
    description: `${address}, collection "${collection}"`,
    database,
    collection,
    createCollection: true,
  };
}

/** Refuses options that the driver knows, but would ignore. */
function refuseIgnored({ text, parameters }: MongodbUrl, options: MongodbSettings['options'], callSite: string): void {
  if (parameters.some(({ key }) => key === 'dbname')) {
    throw optionError(
      callSite,
      'the parameter dbName of url has no effect. Remove it, which keeps the locks and records where they are. ' +
        `Another database, in the path or in the option database, has other locks and records. ${BEFORE_CHANGING_STORE}`,
    );
  }
  const names = [
    ...parameters.map(({ name }) => name),
    ...Object.keys(options).filter((name) => options[name] != null),
  ];
  if (/^mongodb\+srv:/i.test(text) || names.some((name) => /^(tls|ssl)$/i.test(name))) return;
  const forTls = names.find((name) => TLS_FILES.test(name));
  if (forTls === undefined) return;
  throw optionError(callSite, `${forTls} is set, but the driver would connect in plain text. Add tls=true to url`);
}

/** Unlike a URL, a connection string can list several hosts, so it is checked with each. */
function readUrl(value: unknown, name: string, callSite: string): MongodbUrl {
  if (value === undefined) throw optionError(callSite, describeUndefinedAddress(name));
  const text = typeof value === 'string' ? value : checkUrl(value, name, callSite);
  const [, start = text, hosts = '', rest = ''] = /^([^/]*\/\/(?:[^/?#]*@)?)([^/?#]*)(.*)$/s.exec(text) ?? [];
  // The driver would take the rest of the password for a host, and name it in its errors.
  if (/@.*@/.test(start))
    throw optionError(callSite, `${name} has a second '@'. In a user name and a password, write %40`);
  for (const host of hosts.split(',')) checkUrl(start + host + rest, name, callSite);
  const { parameters } = splitUrl(text, (problem) => optionError(callSite, `${name} ${problem}`));
  return { text, hosts, parameters, database: unescape(/^\/([^?]*)/.exec(rest)?.[1] ?? '') };
}
