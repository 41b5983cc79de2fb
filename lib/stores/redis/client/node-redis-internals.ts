/**
 * Returns `undefined` if the prefix cannot be read. Cluster and Sentinel clients do not expose their options, and
 * versions before 6.1 keep `keyPrefix` without applying it.
 */
export function appliedKeyPrefix(client: object): string | undefined {
  if (!('_keyPrefix' in client)) return undefined;
  return (client._keyPrefix as string | Buffer | undefined)?.toString() ?? '';
}

interface NodeOptions {
  readonly socket?: object;
}

interface ClusterInternals {
  readonly _options?: { readonly rootNodes?: readonly NodeOptions[]; readonly defaults?: NodeOptions };
}

/** Returns the root nodes of a cluster client with their effective socket options, if they can be read. */
export function rootNodesOf(cluster: object): NodeOptions[] | undefined {
  const { rootNodes, defaults } = (cluster as ClusterInternals)._options ?? {};
  return rootNodes?.map((node) => ({ ...node, socket: { ...defaults?.socket, ...node.socket } }));
}
