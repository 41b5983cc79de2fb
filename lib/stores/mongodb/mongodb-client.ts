import type { Collection, Db, Document, MongoClient, WriteConcernSettings } from 'mongodb';
import { detailOf, isLockError, LockOptionsError } from '../../core/errors/index.js';
import { findPackage, loadPackage, optionalPackage } from '../../core/load-package.js';
import { optionError } from '../../core/options/index.js';
import { unlessAborted } from '../../utils/cancellation.js';
import type { Opening } from '../common/lifecycle.js';
import { joinUrl, plainWord, type UrlParameter } from '../common/url-parameters.js';
import { serverCodeOf, startUpError, unsupportedError } from './mongodb-errors.js';
import type { MongodbSettings } from './mongodb-options.js';

type Driver = typeof import('mongodb');

const mongoose = optionalPackage(
  'mongoose',
  'mongo',
  async (rethrow) => {
    try {
      return await import('mongoose');
    } catch (error) {
      return rethrow(error);
    }
  },
  // Otherwise Vite 6's empty stub for a missing package would count as a broken installation.
  { version: '7', exports: 'mongo' },
);

const driver = optionalPackage('mongodb', 'MongoClient', async (rethrow) => {
  try {
    return await import('mongodb');
  } catch (error) {
    return rethrow(error);
  }
});

/** MongoDB 5.0. Unlike `buildInfo`, `hello` is allowed by the strict Stable API. */
const MIN_WIRE_VERSION = 13;
const WIRE_VERSION_7_0 = 21;
const INDEX_OPTIONS_CONFLICT = 85;

const DEFAULTS = {
  // The driver's 100 would all be opened at once when the server stalls, in every process.
  maxPoolSize: 20,
  // Replaces a connection before a NAT gateway would silently drop it.
  maxIdleTimeMS: 60_000,
};

const OVERRIDES = {
  // The engine retries, and has to know whether a failed request was sent.
  retryWrites: false,
  // The application's value can exceed the store's `maxPoolSize`.
  minPoolSize: 0,
  // If it is set, the driver ignores the other timeouts.
  timeoutMS: undefined,
  raw: false,
  fieldsAsRaw: {},
  promoteValues: true,
  promoteLongs: true,
  useBigInt64: false,
};

const URL_ADVICE =
  "Its message is not shown, because it can quote a password. In a password or a value, write %40 for '@', %3A for ':' and %26 for '&'";
const PARAMETER_ADVICE = `Check its name and its value. For TLS, write tls=true. ${URL_ADVICE}`;

export interface Connection<T extends Document> {
  readonly client: MongoClient;
  /** Returns the collection with the write concern that the server currently needs. */
  readonly collection: () => Collection<T>;
}

/** Connects, and creates the collection. `probe` runs the store's commands, to find a missing right or feature. */
export async function connect<T extends Document>(
  settings: MongodbSettings,
  { signal, onRetry }: Opening,
  probe: (collection: Collection<T>) => Promise<void>,
): Promise<Connection<T>> {
  const client = await createClient(settings);
  let isEveryServerDown = false;
  // Until `connectTimeout` has elapsed, only this event tells why a server cannot be reached.
  client.on('serverHeartbeatFailed', ({ failure }) =>
    onRetry(startUpError(failure, settings), { tentative: !isEveryServerDown }),
  );
  const database = client.db(settings.database);
  // These override the settings from the application's connection string.
  const collectionWith = (writeConcern: WriteConcernSettings) =>
    database.collection<T>(settings.collection, {
      writeConcern,
      readConcern: { level: 'local' },
      readPreference: 'primary',
    });
  const majority = collectionWith({ w: 'majority', wtimeoutMS: serverTimeoutOf(settings) });
  let collection = majority;
  // After 7.0, a standalone server confirms a majority write before it is in the journal, even with `journal: true`.
  // Older ones wait, and refuse that option if they have no journal, as under mongodb-memory-server.
  client.on('topologyDescriptionChanged', ({ newDescription }) => {
    const servers = [...newDescription.servers.values()];
    isEveryServerDown = servers.every(({ error }) => error);
    for (const { type, maxWireVersion } of servers) {
      const needsJournal = type === 'Standalone' && maxWireVersion > WIRE_VERSION_7_0;
      // While the server is down, commands wait for it, and keep the last write concern.
      if (type !== 'Unknown') collection = needsJournal ? collectionWith({ w: 1, journal: true }) : majority;
    }
  });

  const prepare = async (): Promise<void> => {
    signal.throwIfAborted();
    await client.connect();
    if (!settings.createCollection) return requireCollection(database, settings);
    await setUpCollection(database, settings);
    await probe(collection);
  };

  const prepared = prepare();
  try {
    await unlessAborted(prepared, signal);
    client.removeAllListeners('serverHeartbeatFailed');
    return { client, collection: () => collection };
  } catch (error) {
    const close = () => client.close().catch(() => undefined);
    // Twice, because a client that is still resolving its hosts connects although it was closed.
    void Promise.allSettled([close(), prepared]).then(close);
    throw isLockError(error) ? error : startUpError(error, settings);
  }
}

/**
 * Returns the server's timeout for a command, in ms. It is shorter than the client's, so that blocked commands do not
 * accumulate on connections that the client has already replaced.
 */
export function serverTimeoutOf({ commandTimeout }: MongodbSettings): number {
  return Math.ceil(commandTimeout * 0.9);
}

/**
 * Prefers the driver of Mongoose. A `mongodb` beside it may come from a development dependency, such as
 * `mongodb-memory-server`, and be missing in production.
 */
async function loadDriver(callSite: string): Promise<Driver> {
  // Version 5 can be told from 4 only by the lack of this export.
  const isSupported = (mongodb: Driver): boolean => !('ObjectID' in mongodb);
  const advice = 'url needs the MongoDB driver. Install mongodb 5 or later, or mongoose 7 or later, which brings it.';
  const found = await findPackage(callSite, [mongoose], advice);
  const { mongo } = (found instanceof LockOptionsError ? {} : found.names) as { readonly mongo?: Driver };
  if (mongo !== undefined && isSupported(mongo)) return mongo;
  const mongodb = await loadPackage<Driver>(callSite, driver, advice);
  if (isSupported(mongodb)) return mongodb;
  throw optionError(callSite, 'the installed mongodb is too old. Install mongodb 5 or later, as Mongoose 7 does');
}

async function createClient(settings: MongodbSettings): Promise<MongoClient> {
  const { callSite, url, parameters, options, commandTimeout, connectTimeout } = settings;
  const mongodb = await loadDriver(callSite);
  const isSet = (name: string): boolean =>
    options[name] !== undefined || parameters.some(({ key }) => key === plainWord(name));
  const clientOptions = {
    ...options,
    ...Object.fromEntries(Object.entries(DEFAULTS).filter(([name]) => !isSet(name))),
    ...OVERRIDES,
    serverSelectionTimeoutMS: connectTimeout,
    waitQueueTimeoutMS: connectTimeout,
    connectTimeoutMS: connectTimeout,
    socketTimeoutMS: commandTimeout,
  };
  const clientOrRefusal = (connectionString: string): MongoClient | string => {
    try {
      return new mongodb.MongoClient(connectionString, clientOptions);
    } catch (error) {
      return detailOf(error);
    }
  };
  const [base = ''] = url.split('?');
  const urlWith = (some: readonly UrlParameter[]): string =>
    joinUrl(
      base,
      some.map(({ text }) => text),
    );
  // An undefined `timeoutMS` in the options does not override that of the URL.
  const kept = parameters.filter(({ key }) => key !== 'timeoutms');
  const client = clientOrRefusal(urlWith(kept));
  if (typeof client !== 'string') return client;
  // The driver can quote any part of the URL, so its message is shown only if another URL gives the same one.
  if (client === clientOrRefusal('mongodb://localhost'))
    throw optionError(callSite, `the driver refuses url or options: ${client}`);
  // An unconnected client needs no closing.
  const accepted = (count: number): boolean => typeof clientOrRefusal(urlWith(kept.slice(0, count))) !== 'string';
  const culprit = kept.findLast((_, index) => accepted(index));
  throw optionError(
    callSite,
    culprit
      ? `the driver refuses ${culprit.label} of url. ${PARAMETER_ADVICE}`
      : `the driver refuses url or options. ${URL_ADVICE}`,
  );
}

async function requireCollection(database: Db, { callSite, address, collection }: MongodbSettings): Promise<void> {
  const found = await database.listCollections({ name: collection }, { nameOnly: true }).toArray();
  if (found.length > 0) return;
  throw optionError(
    callSite,
    `there is no collection "${collection}" at ${address}. Check the database and collection`,
  );
}

/** Creating the TTL index also creates the collection. */
async function setUpCollection(database: Db, settings: MongodbSettings): Promise<void> {
  const { maxWireVersion, setName } = await database.command({ hello: 1 });
  if (!(maxWireVersion >= MIN_WIRE_VERSION)) throw unsupportedError('it is older than MongoDB 5.0', settings);
  try {
    // The signature of createIndex() differs between versions of the driver.
    await database.command({
      createIndexes: settings.collection,
      indexes: [{ name: 'sweepAt_1', key: { sweepAt: 1 }, expireAfterSeconds: 0 }],
      writeConcern: { w: 'majority', wtimeout: serverTimeoutOf(settings) },
      // By default, an index build waits for every member, even for one that is down.
      ...(setName === undefined ? {} : { commitQuorum: 'majority' }),
    });
  } catch (error) {
    // An administrator has created the index with another name or delay.
    if (serverCodeOf(error) !== INDEX_OPTIONS_CONFLICT) throw error;
  }
}
