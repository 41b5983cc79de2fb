// The private API of node-zookeeper-client. Its public API neither reports nor limits a connection attempt, cannot
// close a disconnected client, and predates the requests of ZooKeeper 3.5.
import { LockOptionsError } from '../../../core/errors/index.js';
import { hasMethod } from '../../../core/options/index.js';
import type { RawClient, Stat } from './zookeeper-driver.js';

const TESTED_VERSION = '1.2.1';

/** The members of {@link ConnectionManager} that exist before the first connection. */
const FIELDS = ['state', 'chrootPath', 'pendingBuffer', 'pendingQueue', 'connectTimeoutHandler'];
const METHODS = ['on', 'queue', 'connect', 'onSocketConnected', 'onSocketData', 'onSocketError'];

/** The states of the connection manager that the client's `State` does not show. */
const MANAGER_STATE = { connecting: 1, closing: -1, closed: -2 } as const;

/** The library lacks the last two, which were added in ZooKeeper 3.5. */
const OPCODE = { create: 1, getData: 4, create2: 15, createContainer: 19 } as const;

const FRAME_HEADER_BYTES = 4;
const NOTHING = Buffer.alloc(0);

export type Phase = keyof typeof MANAGER_STATE | undefined;

export interface Created {
  readonly path: string;
  readonly stat: Stat;
}

interface ClientInternals {
  readonly options: object;
  readonly connectionManager: ConnectionManager;
}

export interface ConnectionManager {
  state: number;
  pendingBuffer: Buffer | null | undefined;
  readonly pendingQueue: readonly { readonly callback?: (error: unknown) => void }[];
  readonly connectTimeoutHandler: NodeJS.Timeout | null;
  readonly chrootPath: string | undefined;
  /** Set by the first connection attempt. */
  readonly socket?: { destroy(error?: Error): unknown };
  readonly connectionStringParser?: { readonly connectionString?: unknown };
  queue(request: ClientRequest, done: (error: unknown, reply: unknown) => void): void;
  connect(): void;
  onSocketConnected(): void;
  onSocketData(chunk: Buffer): void;
  onSocketError(error: Error): void;
  on(event: 'state' | 'failure', listener: (value: never) => void): unknown;
  removeListener(event: 'state', listener: (state: number) => void): unknown;
  emit(event: 'failure', error: Error): unknown;
}

interface ClientRequest {
  readonly header: { type: number };
  toBuffer(): Buffer;
}

/** Checks the private members that this file uses. Only {@link addressOf} may be called before it. */
export function checkInternals(client: RawClient): void {
  const missing = missingMember(client as Partial<ClientInternals>);
  if (missing === undefined) return;
  throw new LockOptionsError(
    `zookeeperStore: the client has no ${missing}, which the store needs. Install the tested version of node-zookeeper-client, ${TESTED_VERSION}, and do not wrap its client.`,
  );
}

function missingMember({ options, connectionManager: manager }: Partial<ClientInternals>): string | undefined {
  if (!options) return 'options';
  if (!manager) return 'connectionManager';
  const name = FIELDS.find((field) => !(field in manager)) ?? METHODS.find((method) => !hasMethod(manager, method));
  return name && `connectionManager.${name}`;
}

function managerOf(client: RawClient): ConnectionManager {
  return (client as RawClient & ClientInternals).connectionManager;
}

export function addressOf(client: RawClient): string | undefined {
  const text = (client as Partial<ClientInternals>).connectionManager?.connectionStringParser?.connectionString;
  return typeof text === 'string' ? text : undefined;
}

export function chrootOf(client: RawClient): string {
  return managerOf(client).chrootPath ?? '';
}

export function phaseOf(client: RawClient): Phase {
  return toPhase(managerOf(client).state);
}

export function onPhase(client: RawClient, listener: (phase: Phase) => void): () => void {
  const manager = managerOf(client);
  const onState = (state: number): void => listener(toPhase(state));
  manager.on('state', onState);
  return () => void manager.removeListener('state', onState);
}

function toPhase(state: number): Phase {
  return (['connecting', 'closing', 'closed'] as const).find((phase) => MANAGER_STATE[phase] === state);
}

/** Reports the socket errors of a client that has been through {@link patch}. */
export function onFailure(client: RawClient, listener: (failure: Error) => void): void {
  managerOf(client).on('failure', listener);
}

export function dropSocket(client: RawClient, reason: string): void {
  // Passing an error makes the library clear this socket's timer, which would otherwise close the next socket.
  managerOf(client).socket?.destroy(new Error(reason));
}

/**
 * Works around bugs of the library, in the store's own clients only:
 * - An unknown error code (quota, throttling) throws and ends the process.
 * - Frames are read recursively, so thousands of short replies in one chunk overflow the stack.
 * - The reason for a connection failure is not reported.
 * - A partial frame from a closed socket is prepended to the next socket's data.
 */
export function patch(client: RawClient): void {
  const manager = managerOf(client);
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
  manager.on('state', (state: number) => {
    if (state === MANAGER_STATE.connecting) manager.pendingBuffer = null;
  });
}

function read(manager: ConnectionManager, readFrame: (chunk: Buffer) => void, chunk: Buffer): void {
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
export function kill(client: RawClient): void {
  const manager = managerOf(client);
  manager.connect = () => undefined;
  const disconnect = (): void => {
    clearTimeout(manager.connectTimeoutHandler ?? undefined);
    manager.socket?.destroy();
  };
  // An attempt that is already scheduled still opens a socket, and starts its timer.
  manager.onSocketConnected = disconnect;
  // In this state, the library does not reconnect when the socket closes.
  manager.state = MANAGER_STATE.closing;
  disconnect();
}

/** The client's `retries` could repeat a create seconds after the store has abandoned it. */
export function withoutRetries(client: RawClient): RawClient {
  const { options } = client as RawClient & ClientInternals;
  return Object.create(client, { options: { value: { ...options, retries: 0 } } }) as RawClient;
}

export function creatingContainers(client: RawClient): RawClient {
  // The reply starts like the reply to a plain create.
  return withOpcode(client, OPCODE.createContainer, OPCODE.create, (reply) => reply);
}

/** Returns a view of the client whose create() yields a {@link Created} instead of a path. */
export function returningStats(client: RawClient): RawClient {
  // The reply (a string and a stat) has the same layout as that of getData().
  return withOpcode(client, OPCODE.create2, OPCODE.getData, (reply) => {
    const { data, stat } = (reply as { payload: { data: Buffer; stat: Stat } }).payload;
    return { payload: { path: { path: data.toString(), stat } satisfies Created } };
  });
}

/** Returns a view of the client whose create() is sent as `requestOpcode`, and parsed as `replyOpcode`. */
function withOpcode(
  client: RawClient,
  requestOpcode: number,
  replyOpcode: number,
  convert: (reply: unknown) => unknown,
): RawClient {
  const manager = managerOf(client);
  const queue = (request: ClientRequest, done: (error: unknown, reply: unknown) => void): void => {
    const toBuffer = request.toBuffer.bind(request);
    request.toBuffer = () => {
      request.header.type = requestOpcode;
      const buffer = toBuffer();
      request.header.type = replyOpcode;
      return buffer;
    };
    manager.queue(request, (error, reply) => {
      if (error) done(error, reply);
      else done(error, convert(reply));
    });
  };
  return Object.create(client, { connectionManager: { value: { queue } } }) as RawClient;
}
