import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { MANAGER_STATE, type ClientCalls, type ConnectionManager } from './zookeeper-client.js';
import type { ZookeeperSettings } from './zookeeper-options.js';

const installed = optionalPackage('node-zookeeper-client', 'createClient', async (rethrow) => {
  try {
    return await import('node-zookeeper-client');
  } catch (error) {
    return rethrow(error);
  }
});

// The delay after all servers have been tried. The library's default of one second is too long for a short session.
const MAX_BACKOFF_MS = 200;

/**
 * Creates an unconnected client.
 * @throws LockOptionsError if the package cannot be loaded
 */
export async function ownClient(
  settings: Pick<ZookeeperSettings, 'connectionString' | 'sessionTimeout' | 'auth'>,
  library: OptionalPackage = installed,
): Promise<ClientCalls> {
  const { connectionString = '', sessionTimeout, auth } = settings;
  const { createClient } = await loadPackage<typeof import('node-zookeeper-client')>(
    'zookeeperStore',
    library,
    'connectionString needs a client. Install node-zookeeper-client, or pass a client.',
  );
  const client = createClient(connectionString, { sessionTimeout, spinDelay: MAX_BACKOFF_MS, retries: 0 });
  patch(client);
  for (const { scheme, auth: secret } of auth) {
    client.addAuthInfo(scheme, typeof secret === 'string' ? Buffer.from(secret) : secret);
  }
  return client;
}

/** The internals of node-zookeeper-client 1.1 that are patched. */
interface Manager extends ConnectionManager {
  state: number;
  pendingBuffer: Buffer | null | undefined;
  connectTimeoutHandler: NodeJS.Timeout | null;
  readonly pendingQueue: readonly { readonly callback?: (error: unknown) => void }[];
  onSocketData(chunk: Buffer): void;
  onSocketConnected(): void;
  onSocketError(error: Error): void;
  emit(event: 'failure', error: Error): unknown;
  connect(): void;
}

const FRAME_HEADER_BYTES = 4;
const NOTHING = Buffer.alloc(0);

/**
 * Works around bugs of the library, in the store's own clients only:
 * - An unknown error code (quota, throttling) throws and ends the process. The patch fails only that request.
 * - Frames are read recursively, so thousands of short replies in one chunk overflow the stack. The patch uses a loop.
 * - The reason for a connection failure is not reported. The patch emits it as `failure`.
 * - A partial frame from a closed socket is prepended to the next socket's data. The patch discards it.
 */
export function patch(client: ClientCalls): void {
  const manager = client.connectionManager as unknown as Manager;
  const readFrame = manager.onSocketData.bind(manager);
  let reading = false;
  manager.onSocketData = (chunk) => {
    if (reading) return;
    reading = true;
    try {
      read(manager, readFrame, chunk);
    } finally {
      reading = false;
    }
  };
  const onSocketError = manager.onSocketError.bind(manager);
  manager.onSocketError = (error) => {
    onSocketError(error);
    manager.emit('failure', error);
  };
  manager.on?.('state', (state: number) => {
    if (state === MANAGER_STATE.connecting) manager.pendingBuffer = null;
  });
}

function read(manager: Manager, readFrame: (chunk: Buffer) => void, chunk: Buffer): void {
  for (let rest = chunk; ; rest = NOTHING) {
    const request = manager.pendingQueue[0];
    try {
      readFrame(rest);
    } catch (error) {
      if (request === undefined || request === manager.pendingQueue[0]) manager.socket?.destroy(error as Error);
      else request.callback?.(error);
    }
    const { pendingBuffer } = manager;
    if (!pendingBuffer || pendingBuffer.length < FRAME_HEADER_BYTES) return;
    if (pendingBuffer.length < FRAME_HEADER_BYTES + pendingBuffer.readInt32BE(0)) return;
  }
}

/** Destroys a client in any state. On a disconnected client, close() throws or causes another reconnect. */
export function kill(client: ClientCalls): void {
  const manager = client.connectionManager as unknown as Manager;
  manager.connect = () => undefined;
  manager.onSocketConnected = () => manager.socket?.destroy();
  // In this state, the library does not reconnect when the socket closes.
  manager.state = MANAGER_STATE.closing;
  clearTimeout(manager.connectTimeoutHandler ?? undefined);
  manager.socket?.destroy();
}
