import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';
import { MANAGER_STATE, type ClientCalls, type ConnectionManager } from './zookeeper.client.js';
import type { ZookeeperSettings } from './zookeeper.options.js';

const installed = optionalPackage('node-zookeeper-client', 'createClient', async (rethrow) => {
  try {
    return await import('node-zookeeper-client');
  } catch (error) {
    return rethrow(error);
  }
});

// After all servers have been tried; the library's own default is a second, which is long beside a session's time.
const LONGEST_PAUSE = 200;

/** Makes a client, not connected yet. @throws LockOptionsError when the package cannot be loaded */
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
  const client = createClient(connectionString, { sessionTimeout, spinDelay: LONGEST_PAUSE, retries: 0 });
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

const LENGTH = 4;
const NOTHING = Buffer.alloc(0);

/**
 * Fixes faults of the library, in a client of the store's own:
 * - a code that it does not know (a quota, throttling) throws and ends the process: it becomes the error of the request that it answers;
 * - each frame of a chunk is read one call deeper, so that some thousands of short answers at once overflow the stack: a loop reads them;
 * - it does not report why a connection has failed: the manager emits it as `failure`;
 * - it takes a frame that was cut off with its connection for the beginning of the next connection's first: it is dropped.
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
    if (!pendingBuffer || pendingBuffer.length < LENGTH) return;
    if (pendingBuffer.length < LENGTH + pendingBuffer.readInt32BE(0)) return;
  }
}

/** Ends a client for good, whatever it is doing: closing it while it is not connected throws, or has it connect once more. */
export function kill(client: ClientCalls): void {
  const manager = client.connectionManager as unknown as Manager;
  manager.connect = () => undefined;
  manager.onSocketConnected = () => manager.socket?.destroy();
  // In this state the end of the connection is the end.
  manager.state = MANAGER_STATE.closing;
  clearTimeout(manager.connectTimeoutHandler ?? undefined);
  manager.socket?.destroy();
}
