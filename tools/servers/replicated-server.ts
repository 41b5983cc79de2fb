import type { TcpProxy } from './tcp-proxy.js';
import type { TestServer } from './test-server.js';

/**
 * A primary and an asynchronous replica behind one address, like a managed database. Its operations can be repeated in
 * any order.
 */
export interface ReplicatedServer {
  /** The URL of {@link proxy}. */
  readonly url: string;
  /** Forwards new connections to the current primary. */
  readonly proxy: TcpProxy;
  readonly primary: TestServer;

  /** Lets the replica catch up, then stops replication, so that the next promotion loses all later writes. */
  stopReplication(): Promise<void>;

  /**
   * Demotes the primary, promotes the replica and points the proxy at it. Open connections stay on the old primary,
   * which is read-only from now on. No write is lost, unless {@link stopReplication} was called.
   */
  switchover(): Promise<void>;

  /** Kills the primary, promotes the replica with the data that it has, and points the proxy at it. */
  failover(): Promise<void>;

  stop(): Promise<void>;
}
