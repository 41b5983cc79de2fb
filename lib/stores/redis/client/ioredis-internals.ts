import { LockStoreError } from '../../../core/errors/index.js';
import type { IoredisClient, IoredisCluster } from './redis-client.js';

/** The undocumented members of a `Cluster`. */
interface ClusterInternals {
  /** The `host:port` addresses of the nodes that serve each slot, master first. */
  readonly slots?: readonly (readonly string[] | undefined)[];
  refreshSlotsCache?(): void;
}

/** Returns the `host:port` of the master that serves `slot`, or `undefined` if it is unknown. */
export function masterAddress(cluster: IoredisCluster, slot: number): string | undefined {
  return (cluster as ClusterInternals).slots?.[slot]?.[0];
}

/** @throws LockStoreError if {@link masterAddress} can never find a master */
export function requireSlotMap(cluster: IoredisCluster): void {
  if (Array.isArray((cluster as ClusterInternals).slots)) return;
  throw new LockStoreError(
    'the Cluster has no slot map, which waitReplicas needs. Use a tested version: ioredis 5 or 6, or iovalkey 0.4.',
    { retryable: false },
  );
}

/** Refreshes the slot map, if possible. Otherwise, ioredis does so when a command that it has routed is redirected. */
export function refreshSlotMap(cluster: IoredisCluster): void {
  (cluster as ClusterInternals).refreshSlotsCache?.();
}

/**
 * Makes a duplicate use the current credentials in `source()` whenever it connects. ioredis has no credentials
 * provider, so an application with short-lived tokens changes the options of its client, which `duplicate()` copies
 * once. No event announces the first connection of a lazy client or a cluster's node in time, so the options become
 * getters.
 */
export function followCredentials<C extends Pick<IoredisClient, 'options'>>(
  duplicate: C,
  source: () => object | undefined,
): C {
  for (const name of ['username', 'password']) {
    const get = (): unknown => Reflect.get(source() ?? {}, name);
    Object.defineProperty(duplicate.options, name, { get, enumerable: true, configurable: true });
  }
  return duplicate;
}

/**
 * Keeps the TLS errors of a duplicate from ending the process. A socket that is disconnected during its handshake can
 * emit two errors, and ioredis listens for one. It does not expose the sockets to sentinels or for the slot map, but it
 * passes them the TLS options, and Node.js never removes its error listener from a socket that has a `signal`.
 *
 * The options become getters, because a copy would miss a renewed certificate in `source`.
 */
export function guardTlsSockets(duplicate: Pick<IoredisClient, 'options'>, source: object): void {
  for (const name of ['tls', 'sentinelTLS']) {
    const get = (): object | undefined => {
      const tls = Reflect.get(source, name) as { signal?: AbortSignal } | string | undefined;
      if (!tls) return undefined;
      // A string names a profile of ioredis.
      const options = typeof tls === 'string' ? { profile: tls, signal: undefined } : tls;
      return {
        ...options,
        // A shared signal would keep a listener for each socket that it was given to.
        get signal() {
          return options.signal ?? new AbortController().signal;
        },
      };
    };
    Object.defineProperty(duplicate.options, name, { get, enumerable: true, configurable: true });
  }
}
