import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { systemClock, type Timer } from '../../../core/contract/index.js';
import { OR_PASS_POOL } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { hasMethod } from '../../../core/options/index.js';
import { MAX_IDLE_MS } from '../pool/client-pool.js';
import { connectListeners, driverClass, type ConnectHooks, type PoolEvents } from '../pool/pool-template.js';
import { internalsOf, isClient, socketOf, TESTED_VERSIONS, type PoolInternals } from './pg-internals.js';

/** A `Pool` of pg 8. */
export interface PostgresPool {
  readonly connect: (...args: never[]) => unknown;
}

interface PostgresQuery {
  readonly text: string;
  readonly values?: readonly unknown[];
  readonly name?: string | undefined;
  readonly types?: { getTypeParser(type: number, format?: string): (value: never) => unknown };
}

export interface PostgresClient {
  readonly host?: string;
  readonly port?: number;
  /** A wrapper may return a promise instead of calling `done`. */
  query(config: PostgresQuery, done: (error: unknown, result?: PostgresReply) => void): unknown;
  on(event: string, listener: (...args: unknown[]) => void): unknown;
  removeListener(event: string, listener: (...args: unknown[]) => void): unknown;
  release(destroy?: boolean | Error): void;
}

export interface PostgresReply {
  readonly rows: readonly unknown[];
  readonly rowCount: number | null;
}

/** A socket, or what pg's option `stream` returns in its place. */
export type PostgresStream = Duplex & Pick<Socket, 'connect'> & Partial<Pick<Socket, 'connecting' | 'unref'>>;

export interface CallbackPool {
  readonly idleCount: number;
  readonly waitingCount: number;
  on(event: 'connect' | 'acquire' | 'error', listener: (client: PostgresClient) => void): unknown;
  on(event: 'release', listener: (error: unknown, client: PostgresClient) => void): unknown;
  /** `done` is called in the same tick in which the pool removes its own error listener. */
  connect(done: (error: Error | undefined, client?: PostgresClient) => void): unknown;
  end(): Promise<void>;
}

type PostgresConfig = Readonly<Record<string, unknown>>;

export interface PostgresSource extends ConnectHooks {
  /** Overrides the options of the `template`, if any. */
  readonly config: PostgresConfig;
  readonly template?: (PostgresPool & PoolEvents) | undefined;
}

/** Called with each client that the pool creates, before it connects. */
type OnClient = (client: PostgresClient) => void;

interface Pg extends Pick<PoolInternals, 'Client'> {
  readonly Pool: new (config: PostgresConfig) => CallbackPool;
}

/** The default of pg's `idleTimeoutMillis`. */
const DEFAULT_IDLE_TIMEOUT_MS = 10_000;

const installed = optionalPackage(
  'pg',
  'Pool',
  async (rethrow) => {
    try {
      return await import('pg');
    } catch (error) {
      return rethrow(error);
    }
  },
  { version: '8.11', exports: 'escapeIdentifier' },
);

export function poolProblem(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return 'not an object';
  if (!hasMethod(value, 'connect')) return 'without a method connect()';
  if (isClient(value)) return 'a single client';
  if (internalsOf(value) && driverClass(value, 'connect')) return undefined;
  return `a wrapper whose settings cannot be read (pass the pool inside it, or connection and the same schema; tested with ${TESTED_VERSIONS})`;
}

export function clientOptionsOf({ template, config }: PostgresSource): PostgresConfig {
  return (template && internalsOf(template)?.options) ?? config;
}

/** With a connector or tunnel, only pg's option `stream` finds the server. */
export function createStream(source: PostgresSource): PostgresStream {
  const options = clientOptionsOf(source);
  const { stream } = options as { stream?: (options: PostgresConfig) => PostgresStream };
  return stream ? stream(options) : new Socket();
}

/** A hook that runs on each new connection may set the `search_path`. */
export function hasConnectHook(source: PostgresSource): boolean {
  const { onConnect, verify } = clientOptionsOf(source);
  return Boolean(onConnect ?? verify) || connectListeners(source, 'connect').length > 0;
}

export async function ownPool(
  config: PostgresConfig,
  onClient: OnClient,
  library: OptionalPackage = installed,
): Promise<CallbackPool> {
  const advice = ['the store connects with pg. Install pg', OR_PASS_POOL, '.'];
  return createPool(await loadPackage<Pg>('postgresStore', library, advice), config, config, onClient);
}

/** @param template must have passed {@link poolProblem} */
export function poolLike(
  template: PostgresPool,
  { max, min, connectionTimeoutMillis }: PostgresConfig,
  onClient: OnClient,
): CallbackPool {
  const { options, Client } = internalsOf(template) as PoolInternals;
  const config = { ...options, max, min, Client, connectionTimeoutMillis };
  return createPool({ Pool: driverClass(template, 'connect') as Pg['Pool'], Client }, config, options, onClient);
}

/** @param clientOptions read for each new connection, because an application may replace the password */
function createPool(
  classes: Pg,
  config: PostgresConfig,
  clientOptions: PostgresConfig,
  onClient: OnClient,
): CallbackPool {
  const { connectionTimeoutMillis, Client = classes.Client, ...poolOptions } = config;
  // The timeout is passed only to the clients, because the pool would start a timer for every checkout.
  class TimedClient extends (Client as Pg['Client']) {
    constructor() {
      // Copies descriptors, because the pool makes the password non-enumerable.
      const options: object = Object.defineProperties({}, Object.getOwnPropertyDescriptors(clientOptions));
      super(
        Object.defineProperty(options, 'connectionTimeoutMillis', { value: connectionTimeoutMillis, enumerable: true }),
      );
      onClient(this as object as PostgresClient);
    }
  }
  const pool = new classes.Pool({ ...poolOptions, Client: TimedClient });
  const { idleTimeoutMillis = DEFAULT_IDLE_TIMEOUT_MS } = poolOptions;
  if (idleTimeoutMillis) unrefWhenIdle(pool, Number(idleTimeoutMillis));
  closeWhenIdle(pool);
  return pool;
}

/** Also closes the connection that `min` keeps open. */
function closeWhenIdle(pool: CallbackPool): void {
  const close = (): void => {
    // pg has no method that closes an idle client, so each is checked out and destroyed.
    for (let left = pool.idleCount; left > 0; left -= 1) pool.connect((_, client) => client?.release(true));
  };
  let timer: Timer | undefined;
  pool.on('release', () => {
    timer?.cancel();
    timer = systemClock.after(MAX_IDLE_MS, close);
  });
}

/**
 * Lets the process exit although `min` keeps a connection open. The next checkout references it again. With pg's
 * `allowExitOnIdle`, a process would exit between two renewals.
 */
function unrefWhenIdle(pool: CallbackPool, timeout: number): void {
  const timers = new WeakMap<PostgresClient, Timer>();
  pool.on('release', (_, client) => {
    const unref = (): unknown => socketOf(client)?.unref?.();
    timers.set(client, systemClock.after(timeout, unref));
  });
  pool.on('acquire', (client) => timers.get(client)?.cancel());
}
