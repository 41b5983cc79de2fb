/** The package has no types. These are what the store and its tests use. */
declare module 'node-zookeeper-client' {
  export class Id {
    constructor(scheme: string, id: string);
  }

  export class ACL {
    constructor(permission: number, id: Id);
    toRecord(): object;
    static readonly CREATOR_ALL_ACL: ACL[];
  }

  export interface Exception extends Error {
    readonly code: number;
  }

  export interface Transaction {
    check(path: string, version?: number): this;
    setData(path: string, data: Buffer, version?: number): this;
    commit(callback: (error: Exception | null | undefined, results: unknown) => void): void;
  }

  type RawClient = import('./zookeeper-driver.js').RawClient;

  export interface Client extends Omit<RawClient, 'transaction'> {
    readonly connectionManager: object;
    getState(): { readonly name: string; readonly code: number };
    addAuthInfo(scheme: string, auth: Buffer): void;
    transaction(): Transaction;
    once(event: string, listener: (...args: never[]) => void): this;
    listenerCount(event: string): number;
  }

  export function createClient(connectionString: string, options?: object): Client;
}
