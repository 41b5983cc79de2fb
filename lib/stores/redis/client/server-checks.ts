import { randomBytes } from 'node:crypto';
import { systemClock } from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import { errorOf, isRetryable, LockStoreError, type MessagePart } from '../../../core/errors/index.js';
import { sleep } from '../../../utils/clock.js';
import { section } from '../../../utils/pages.js';
import { EFFECT_OF_LOSS } from '../../common/data-loss.js';
import type { ClientSource } from './driver-factory.js';
import { isIoredis, isIoredisCluster, isNodeRedisCluster, type RedisClient, type RedisGroup } from './redis-client.js';
import type { RedisConnection } from './redis-connection.js';
import type { RedisDriver } from './redis-driver.js';
import { isPermanent, isRefusal, isSubscribed, sanitized, WritableReplicaError } from './redis-errors.js';
import { flagOf, infoField, script } from './redis-script.js';

export const PROBE_TTL_MS = 5_000;
/** If other nodes have half of the slots, this many keys miss them with a probability of 2^-64. */
const SAMPLED_KEYS = 64;
const CLIENT_POLL_MS = 50;

/**
 * Touches every key, because a proxy may route by the first without checking the others. PEXPIRE is in the ACL of every
 * store.
 */
export const slotsScript = script(
  'slots',
  flagOf,
  `
for _, key in ipairs(KEYS) do
  redis.call('PEXPIRE', key, ${PROBE_TTL_MS})
end
return 1`,
);

const existsScript = script('exists', flagOf, `return redis.call('PEXPIRE', KEYS[1], ${PROBE_TTL_MS})`);

/**
 * Marks the driver as clustered if the server behind a plain client refuses scripts that span hash slots.
 * @param run runs {@link slotsScript} on the given lock keys
 */
export async function detectHashSlots(
  driver: RedisDriver,
  run: (keys: readonly string[]) => Promise<unknown>,
  fix: MessagePart,
): Promise<void> {
  if (!driver.ordered) return;
  const id = randomBytes(16).toString('hex');
  const keys = Array.from({ length: SAMPLED_KEYS }, (_, index) => `probe:${id}:${index}`);
  try {
    // A short command first: Redis disconnects a client that sends a long one without a password, and hides the reason.
    await run(keys.slice(0, 2));
    await run(keys);
    return;
  } catch (error) {
    if (!/CROSSSLOT|same slot|non.local key/i.test(String(error))) throw error;
  }
  try {
    await Promise.all(keys.map((key) => run([key])));
  } catch (cause) {
    if (!String(cause).includes('MOVED')) throw cause;
    const problem = `redis at ${driver.address} is one of several nodes of a cluster, and redirects some keys to the others (MOVED). `;
    throw errorOf(LockStoreError, [problem, fix], { cause, retryable: false });
  }
  driver.clustered = true;
}

/**
 * Verifies that the user's client sees the store's probe key, because a duplicate lacks the effect of `select()`. This
 * is the only command that the user's client receives.
 */
export async function requireSameDatabase(
  source: ClientSource<RedisClient | RedisGroup>,
  connection: RedisConnection,
  name: string,
  timeout: number,
): Promise<void> {
  // A cluster client has no selected database.
  if (!('client' in source) || isIoredisCluster(source.client) || isNodeRedisCluster(source.client)) return;
  const { client } = source;
  const { address } = connection;
  const renewProbe = async () => (await connection.run(existsScript, [name], [], { timeout })).reply;

  // A client without an offline queue refuses commands until it is ready.
  const deadline = systemClock.now() + timeout;
  while (stateOf(client) === 'connecting' && systemClock.now() < deadline) {
    await Promise.all([renewProbe(), sleep(systemClock, CLIENT_POLL_MS, { keepAlive: false })]);
  }
  // A command would connect a lazy client, and one that waits for a silent sentinel must not block the start-up.
  if (stateOf(client) !== 'ready') return;

  try {
    const { source: lua } = existsScript;
    const reply = isIoredis(client) ? client.eval(lua, 1, name) : client.eval(lua, { keys: [name] });
    if (flagOf(await within(reply, timeout, 'it'))) return;
  } catch (error) {
    if (stateOf(client) === 'closed') return;
    const cause = sanitized(error);
    throw new LockStoreError(
      `redis at ${address}: the database of the client could not be checked: ${cause?.message}. ` +
        'Pass a client that is not subscribed, blocked or in a MULTI, such as client.duplicate().',
      { cause, retryable: !isPermanent(error) && !isSubscribed(error) },
    );
  }
  if (!(await renewProbe()))
    throw new LockStoreError(`redis at ${address}: the probe key expired during the start-up check`);
  throw new LockStoreError(
    `redis at ${address}: the connection that the store has opened with duplicate() reaches another database than the client. ` +
      'Set the database in the client options (db in ioredis, database in node-redis) instead of calling select().',
    { retryable: false },
  );
}

function stateOf(client: RedisClient | RedisGroup): 'closed' | 'connecting' | 'ready' {
  const [isOpen, isReady] = isIoredis(client)
    ? [client.status !== 'wait' && client.status !== 'end', client.status === 'ready']
    : [client.isOpen, client.isReady];
  if (!isOpen) return 'closed';
  return isReady ? 'ready' : 'connecting';
}

export function unreported(address: string, field: string, risk: string): string {
  return `redis at ${address} does not report ${field} in INFO, so ${risk}. If its user may not run INFO, add +info to the ACL.`;
}

/** `memory` is that section of INFO. */
export function evictionRisks(memory: string, address: string, keeps: 'locks' | 'records'): string[] {
  const policy = infoField(memory, 'maxmemory_policy');
  if (policy === 'noeviction' || infoField(memory, 'maxmemory') === '0') return [];
  const steps = section('Setting noeviction', 'guides/production.md');
  if (policy === undefined) {
    const risk = unreported(address, 'maxmemory_policy', `it may evict ${keeps}, and ${EFFECT_OF_LOSS[keeps]}`);
    return [`${risk} Otherwise, check the policy yourself, as in ${steps}.`];
  }
  return [
    `redis at ${address} has the maxmemory-policy ${policy}, which evicts ${keeps} when memory is full, so ` +
      `${EFFECT_OF_LOSS[keeps]}. If the server holds no cache, set noeviction as in ${steps}. A managed Redis has that ` +
      "setting in its parameter group, or as the database's eviction policy. " +
      `If it is a cache, keep ${keeps} on a separate Redis server that does not evict. Existing ${keeps} do not move, so first ` +
      'see "Changing a running system" there.',
  ];
}

/** Refuses a writable replica, now and in every later script. Returns a risk if the node hides its role. */
export async function requirePrimary(connection: RedisConnection, key: string): Promise<string[]> {
  const node = connection.watch(key);
  await node.refresh(key);
  const { isWritableReplica } = node.replication;
  if (isWritableReplica) throw new WritableReplicaError(connection.address);
  if (isWritableReplica === false) return [];
  return [
    unreported(connection.address, 'role', 'it may be a replica, which would grant the same keys as its primary'),
  ];
}

/**
 * Returns a section of INFO, or an empty string if the server refuses the command. A missing reply must fail the
 * start-up: twemproxy closes the connection at INFO, and would grant a key twice, because it routes a whole batch by
 * its first key.
 */
export async function readInfo(
  connection: RedisConnection,
  key: string,
  section: string,
  timeout?: number,
): Promise<string> {
  const { driver, address } = connection;
  const unlessRefused = (error: unknown) => (isRefusal(error) || !isRetryable(error) ? '' : Promise.reject(error));
  const send = async () => (await driver.node(key)).command('INFO', section);
  try {
    await connection.ready(key, { timeout });
    return String(await connection.request(() => send().catch(unlessRefused), key, timeout));
  } catch (cause) {
    throw new LockStoreError(`redis at ${address} did not reply to INFO`, { cause });
  }
}
