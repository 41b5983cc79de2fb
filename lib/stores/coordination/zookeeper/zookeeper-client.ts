import { hasMethod, show } from '../../../core/options/index.js';

/** The members of a node-zookeeper-client `createClient()` client that the store uses. */
export interface ZookeeperClient {
  getState(): object;
  getSessionId(): Buffer;
  getSessionTimeout(): number;
  create(...args: never[]): void;
  remove(...args: never[]): void;
  getData(...args: never[]): void;
  getChildren(...args: never[]): void;
  transaction(): object;
  on(event: string, listener: (...args: never[]) => void): unknown;
  removeListener(event: string, listener: (...args: never[]) => void): unknown;
}

/** An `ACL` of node-zookeeper-client. */
export interface ZookeeperAcl {
  toRecord(): object;
}

/** The codes of the library's `State`. */
export const CLIENT_STATE = { connected: 3, authFailed: 4, expired: -122 } as const;

/** The codes of the library's connection manager. */
export const MANAGER_STATE = { connecting: 1, closing: -1, closed: -2 } as const;

/** The metadata of a node. The library predates BigInt, and represents 64-bit integers as buffers. */
export interface Stat {
  readonly czxid: Buffer;
  readonly ephemeralOwner: Buffer;
}

type Acls = readonly ZookeeperAcl[] | undefined;
export type Done<T extends unknown[]> = (error: Error | null | undefined, ...values: T) => void;

/** The client's methods, with the signatures that the store calls. */
export interface ClientCalls extends ZookeeperClient {
  readonly options?: object;
  readonly connectionManager?: ConnectionManager;
  getState(): { readonly code: number };
  connect(): void;
  close(): void;
  create(path: string, data: Buffer | undefined, acl: Acls, mode: number | undefined, done: Done<[path: string]>): void;
  remove(path: string, version: number, done: Done<[]>): void;
  getData(path: string, watcher: (() => void) | undefined, done: Done<[data: Buffer | undefined, stat: Stat]>): void;
  getChildren(path: string, watcher: (() => void) | undefined, done: Done<[children: string[]]>): void;
  transaction(): { check(path: string, version: number): { commit(done: Done<[unknown]>): void } };
}

/** The library internals that the store uses. Each may be missing in another version, and is then skipped. */
export interface ConnectionManager {
  readonly state?: number;
  readonly socket?: { destroy(error?: Error): unknown };
  readonly chrootPath?: string;
  queue?(request: ClientRequest, done?: (error: unknown, response: unknown) => void): void;
  /** Only the store's own, patched clients emit `failure`. */
  on?(event: 'state' | 'failure', listener: (value: never) => void): unknown;
  removeListener?(event: 'state' | 'failure', listener: (value: never) => void): unknown;
}

export interface ClientRequest {
  readonly header: { type: number };
  toBuffer(): Buffer;
}

/** Whether requests can be sent. A closing client still reports the connected state. */
export function isConnected(client: ClientCalls): boolean {
  return client.getState().code === CLIENT_STATE.connected && client.connectionManager?.state !== MANAGER_STATE.closing;
}

// No other library's client has all of these.
const METHODS = ['create', 'getData', 'getChildren', 'getSessionId', 'getSessionTimeout', 'transaction'];

/** Describes a value that is not a supported client, for an error message. Returns `undefined` if it is supported. */
export function clientProblem(client: unknown): string | undefined {
  if (typeof client !== 'object' || client === null) return show(client);
  if (METHODS.every((method) => hasMethod(client, method))) return undefined;
  return hasMethod(client, 'aw_create') ? 'a client of the package zookeeper' : show(client);
}
