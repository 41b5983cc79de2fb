import type { NodeRedisGroup } from './redis-client.js';

/**
 * Returns the `keyPrefix` option of a Cluster or Sentinel client, or `undefined` if it cannot be read. Unlike a
 * single-node client, these do not expose their options.
 */
export function keyPrefixOfGroup(client: NodeRedisGroup): string | undefined {
  if (!('_keyPrefix' in client)) return undefined;
  return (client._keyPrefix as string | Buffer | undefined)?.toString() ?? '';
}
