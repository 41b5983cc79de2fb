import { LockStoreError } from '../../../core/errors/index.js';
import type { IoredisClient, IoredisCluster } from './redis-client.js';

/** The undocumented members of a `Cluster`. */
interface ClusterInternals {
  /** The `host:port` of the nodes that serve each slot, master first. */
  readonly slots?: readonly (readonly string[] | undefined)[];
  refreshSlotsCache?(): void;
}

export function masterAddress(cluster: IoredisCluster, slot: number): string | undefined {
  return (cluster as ClusterInternals).slots?.[slot]?.[0];
}

export function requireSlotMap(cluster: IoredisCluster): void {
  if (Array.isArray((cluster as ClusterInternals).slots)) return;
  throw new LockStoreError(
    'the Cluster has no slot map, which waitReplicas needs. Use a tested version: ioredis 5 or 6, or iovalkey 0.4.',
    { retryable: false },
  );
}

/** Without this, ioredis refreshes the map only when a command that it has routed is redirected. */
export function refreshSlotMap(cluster: IoredisCluster): void {
  (cluster as ClusterInternals).refreshSlotsCache?.();
}

/**
 * Makes a duplicate connect with the current credentials in `source()`. ioredis has no credentials provider, so
 * applications change their client's options, which `duplicate()` copies only once. Getters are needed because no event
 * announces a first connection in time.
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
 * Keeps TLS errors from ending the process. A socket that is disconnected during its handshake can emit two errors, and
 * ioredis listens for one. It hides some sockets, but passes them the TLS options, and Node.js never removes its error
 * listener from a socket with a `signal`. These are getters, because a copy would miss a renewed certificate.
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
        // A shared signal would keep a listener for each socket.
        get signal() {
          return options.signal ?? new AbortController().signal;
        },
      };
    };
    Object.defineProperty(duplicate.options, name, { get, enumerable: true, configurable: true });
  }
}
