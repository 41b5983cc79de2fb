/**
 * Returns the key prefix that a client applies, or `undefined` if it cannot be read. Cluster and Sentinel clients do
 * not expose their options, and versions before 6.1 keep the option `keyPrefix` without applying it.
 */
export function appliedKeyPrefix(client: object): string | undefined {
  if (!('_keyPrefix' in client)) return undefined;
  return (client._keyPrefix as string | Buffer | undefined)?.toString() ?? '';
}
