/**
 * Returns the key prefix that a client applies, or `undefined` if it cannot be read. Cluster and Sentinel clients do
 * not expose their options, and versions before 6.1 keep the option `keyPrefix` without applying it.
 */
export function appliedKeyPrefix(client: object): string | undefined {
  if (!('_keyPrefix' in client)) return undefined;
  return (client._keyPrefix as string | Buffer | undefined)?.toString() ?? '';
}

/** The options of a connection to one node. */
interface NodeOptions {
  readonly socket?: object;
}

interface ClusterInternals {
  readonly _options?: { readonly rootNodes?: readonly NodeOptions[]; readonly defaults?: NodeOptions };
}

/**
 * Returns the nodes at which a cluster client discovers the others, each with its effective socket options, or
 * `undefined` if they cannot be read.
 */
export function rootNodesOf(cluster: object): NodeOptions[] | undefined {
  const { rootNodes, defaults } = (cluster as ClusterInternals)._options ?? {};
  return rootNodes?.map((node) => ({ ...node, socket: { ...defaults?.socket, ...node.socket } }));
}
