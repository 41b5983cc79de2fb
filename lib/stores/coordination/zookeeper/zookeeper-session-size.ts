import { LockStoreError } from '../../../core/errors/index.js';
import type { ZookeeperConnection } from './zookeeper-client.js';
import type { RawClient } from './zookeeper-driver.js';

/** Below the default `jute.maxbuffer` of 1 MB, with room for the application's own nodes. */
const MAX_BYTES = 900_000;

/** The path's length field, and its sequence number. */
const BYTES_PER_PATH = 4 + 11;

/** By client, because several stores can share its session. */
const sizes = new WeakMap<RawClient, { readonly sessionId: string; bytes: number }>();

/**
 * Counts an ephemeral node towards its session's size, and returns an idempotent function that undoes it. A session
 * ends with one transaction that lists all its nodes. The leader writes it at any size, but no server can read one that
 * is too large, even after a restart.
 * @see `CloseSessionTxn` in ZooKeeper
 */
export function reserve({ client, sessionId, chroot, address }: ZookeeperConnection, prefix: string): () => void {
  const known = sizes.get(client);
  const size = known?.sessionId === sessionId ? known : { sessionId, bytes: 0 };
  sizes.set(client, size);
  let bytes = Buffer.byteLength(chroot + prefix) + BYTES_PER_PATH;
  if (size.bytes + bytes > MAX_BYTES) {
    throw new LockStoreError(
      `zookeeper at ${address}: this session's locks, waits and job claims have reached the limit of ${MAX_BYTES / 1_000} kB of node paths, ` +
        'because the end of a larger session can stop the servers. Further keys are refused until locks are released or claims expire. ' +
        'Hold fewer keys at a time, run fewer jobs in each tick, or spread the work over more processes',
    );
  }
  size.bytes += bytes;
  return () => {
    size.bytes -= bytes;
    bytes = 0;
  };
}
