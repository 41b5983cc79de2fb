import { LockStoreError } from '../../core/errors/index.js';
import type { RedisConnection } from '../redis-client/redis.connection.js';

/**
 * Checks the server's version, if its user may read it.
 *
 * @param key selects the cluster node
 * @throws LockStoreError if it is older than 6.2, which added SET with GET and CLIENT INFO
 */
export async function requireVersion(connection: RedisConnection, key: string): Promise<void> {
  const info = await connection.onNode(key, (node) => node.command('INFO', 'server')).catch(() => '');
  const [, version, major, minor] = /^redis_version:((\d+)\.(\d+)\S*)/m.exec(String(info)) ?? [];
  if (version === undefined || Number(major) > 6 || (Number(major) === 6 && Number(minor) >= 2)) return;
  throw new LockStoreError(
    `redis at ${connection.address} has version ${version}, but the store needs Redis 6.2 or later, or Valkey. Upgrade the server.`,
    { retryable: false },
  );
}

/**
 * Returns warnings about server settings that can cause locks or records to be lost. Empty if the user may not run
 * INFO.
 *
 * @param key selects the cluster node
 */
export async function warningsOf(
  connection: RedisConnection,
  key: string,
  {
    isFailoverAcknowledged,
    what = 'locks',
  }: { readonly isFailoverAcknowledged: boolean; readonly what?: 'locks' | 'records' },
): Promise<string[]> {
  let info: string;
  try {
    const sections = ['memory', 'replication'].map((section) =>
      connection.onNode(key, (node) => node.command('INFO', section)),
    );
    info = (await Promise.all(sections)).map(String).join('\n');
  } catch {
    // INFO is optional, so an ACL without +info is not an error.
    return [];
  }
  const field = (name: string): string => new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1] ?? '';
  const warnings: string[] = [];
  const policy = field('maxmemory_policy');
  if (Number(field('maxmemory')) > 0 && policy !== '' && policy !== 'noeviction') {
    warnings.push(
      `redis at ${connection.address} has the maxmemory-policy ${policy}, which evicts ${what} when memory is full, so ` +
        `${what === 'locks' ? 'a held lock can be granted again' : 'a completed call can run again'}. Set noeviction, or keep ${what} on a dedicated Redis server.`,
    );
  }
  const replicas = Number(field('connected_slaves'));
  if (replicas > 0 && !isFailoverAcknowledged) {
    warnings.push(
      `redis at ${connection.address} has ${replicas} ${replicas === 1 ? 'replica' : 'replicas'} and replicates asynchronously, so a failover ` +
        'may lose a granted lock. Set waitReplicas: { count: 1 } to have a replica confirm each lock, or waitReplicas: false to accept ' +
        'this risk.',
    );
  }
  return warnings;
}
