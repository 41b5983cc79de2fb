import type { RedisConnection } from '../client/redis-connection.js';
import { refuseTwemproxy } from '../client/server-checks.js';

/**
 * Returns warnings about server settings that can cause locks or records to be lost. Empty if the user may not run
 * INFO.
 *
 * @param key selects the cluster node
 * @throws LockStoreError if INFO fails because the server is twemproxy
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
    await refuseTwemproxy(connection.driver);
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
