import { connect } from 'node:net';
import { LockStoreError } from '../../core/errors/index.js';
import { bounded } from '../shared/bounded.js';
import { isIoredis, isIoredisCluster, isNodeRedisCluster, type RedisClient, type RedisGroup } from './redis.client.js';
import type { RedisConnection } from './redis.connection.js';
import type { Endpoint, RedisDriver } from './redis.driver.js';
import { isPermanent, toLockError } from './redis.errors.js';
import { flagOf } from './redis.replies.js';
import { script } from './redis.script.js';

/** Does nothing. The server still checks that it serves the slots of the keys. */
export const slotsScript = script('slots', flagOf, 'return 1');

/** Returns whether a probe key exists. It uses PEXPIRE, which the ACL of every store permits. */
const existsScript = script('exists', flagOf, `return redis.call('PEXPIRE', KEYS[1], 5000)`);

/** If other nodes have half of the slots, this many keys miss them with a probability of 2^-64. */
const SAMPLED_KEYS = 64;
const PROXY_CHECK_TIMEOUT_MS = 500;

/**
 * Finds out whether the server behind a plain client refuses scripts whose keys are in different hash slots, and marks the driver as
 * clustered if it does.
 *
 * @param run runs {@link slotsScript} on the names of the given lock keys
 * @throws LockStoreError if the server is one of several nodes of a cluster
 */
export async function detectHashSlots(
  driver: RedisDriver,
  run: (keys: readonly string[]) => Promise<unknown>,
  fix: string,
): Promise<void> {
  if (!driver.ordered) return;
  const keys = Array.from({ length: SAMPLED_KEYS }, (_, index) => `probe:${index}`);
  try {
    await run(keys.slice(0, 2));
    return;
  } catch (error) {
    if (!/CROSSSLOT|same slot/i.test(String(error))) throw error;
  }
  try {
    await Promise.all(keys.map((key) => run([key])));
  } catch (cause) {
    if (!String(cause).includes('MOVED')) throw cause;
    throw new LockStoreError(
      `redis at ${driver.address} is one of several nodes of a cluster, and redirects some keys to the others (MOVED). ${fix}`,
      { cause, retryable: false },
    );
  }
  driver.clustered = true;
}

/**
 * Verifies that the user's client sees a probe key that the store has written on a duplicate of it. A duplicate has the
 * client's options, but not the effect of its `select()`.
 *
 * @throws LockStoreError if they reach different databases
 */
export async function requireSameDatabase(
  client: RedisClient | RedisGroup,
  connection: RedisConnection,
  name: string,
  timeout: number,
): Promise<void> {
  // A cluster client has no selected database, and neither has a node-redis client without a connection.
  if (isIoredisCluster(client) || isNodeRedisCluster(client) || !(isIoredis(client) || client.isOpen)) return;
  const { address } = connection;
  const { source } = existsScript;
  const isVisible = await bounded(
    () => (isIoredis(client) ? client.eval(source, 1, name) : client.eval(source, { keys: [name] })),
    {
      timeout,
      read: flagOf,
      late: () => new LockStoreError(`redis at ${address} did not reply to the client within ${timeout} ms`),
      failure: (error) => toLockError(error, address),
    },
  );
  if (isVisible) return;
  const { reply: stillExists } = await connection.run(existsScript, [name], []);
  if (!stillExists) throw new LockStoreError(`redis at ${address}: the probe key expired during the start-up check`);
  throw new LockStoreError(
    `redis at ${address}: the connection that the store has opened with duplicate() reaches another database than the client. ` +
      'Set the database in the client options (db in ioredis, database in node-redis) instead of calling select().',
    { retryable: false },
  );
}

/**
 * Runs the start-up of a connection, and fails with the reason if the server is a proxy without pub/sub. Such a proxy closes the connection
 * at each command that it does not know, which a client cannot tell from an outage.
 *
 * @param start must call `onRetry` when a connection attempt fails and is retried
 */
export function refusingProxies<T>(driver: RedisDriver, start: (onRetry: () => void) => Promise<T>): Promise<T> {
  const { address, endpoint } = driver;
  return new Promise((resolve, reject) => {
    let firstCheck: Promise<void> | undefined;
    const check = async (): Promise<void> => {
      if (!endpoint || !(await closesOnSubscribe(endpoint))) return;
      const message =
        `redis at ${address} replies to PING but closes the connection at SUBSCRIBE, as twemproxy (nutcracker) does. ` +
        'Proxies without pub/sub are not supported. Connect to the Redis server directly.';
      reject(new LockStoreError(message, { retryable: false }));
    };
    start(() => void (firstCheck ??= check())).then(resolve, async (error: unknown) => {
      if (!isPermanent(error)) await check();
      reject(error);
    });
  });
}

/** Needs no credentials: Redis replies to both commands, if only with NOAUTH. */
function closesOnSubscribe(endpoint: Endpoint): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(endpoint).unref();
    let hasSubscribed = false;
    const end = (result: boolean): void => {
      resolve(result);
      socket.destroy();
    };
    socket.setTimeout(PROXY_CHECK_TIMEOUT_MS, () => end(false));
    socket.on('error', () => undefined);
    socket.on('close', () => end(hasSubscribed));
    socket.on('data', (reply) => {
      if (hasSubscribed || !/^(\+PONG|-NOAUTH)/.test(reply.toString())) {
        end(false);
        return;
      }
      hasSubscribed = true;
      socket.write('*2\r\n$9\r\nSUBSCRIBE\r\n$5\r\nprobe\r\n');
    });
    socket.write('*1\r\n$4\r\nPING\r\n');
  });
}
