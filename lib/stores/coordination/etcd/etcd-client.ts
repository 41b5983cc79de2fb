import { LockOptionsError } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { hasMethod, show } from '../../../core/options/index.js';
import type { EtcdSettings } from './etcd-options.js';

export interface EtcdHeader {
  readonly revision: string;
  /** The Raft term, as known to the member that replied. */
  readonly raft_term: string;
}

export interface EtcdKeyValue {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly create_revision: string;
  readonly mod_revision: string;
  readonly lease: string;
}

export interface EtcdTxnReply {
  readonly header: EtcdHeader;
  readonly succeeded: boolean;
  readonly responses: readonly {
    readonly response_range?: { readonly kvs: readonly EtcdKeyValue[]; readonly count: string };
  }[];
}

export interface EtcdKeepAliveReply {
  readonly header: EtcdHeader;
  readonly TTL: string;
}

export interface EtcdTimeToLiveReply {
  readonly TTL: string;
  readonly keys: readonly Buffer[];
}

export interface EtcdWatchReply {
  readonly header: EtcdHeader;
  readonly watch_id: string;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly cancel_reason?: string;
  readonly events: readonly unknown[];
}

/** A bidirectional gRPC stream. */
export interface EtcdStream<Reply> {
  write(request: object): unknown;
  end(): unknown;
  cancel(): void;
  on(event: 'data', listener: (reply: Reply) => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'end', listener: () => void): unknown;
}

/** A gRPC call in flight. */
export interface EtcdCall {
  cancel(): void;
}

/** The options of a gRPC call. */
export interface EtcdCallOptions {
  /** The deadline, in ms since the Unix epoch. */
  readonly deadline?: number;
  /** Receives the call when it starts, so that it can be cancelled. Only the store's own clients call it. */
  readonly started?: (call: EtcdCall) => void;
}

/** The members of an `Etcd3` client (etcd3 1.x) that the store uses. */
export interface EtcdClient {
  readonly kv: {
    txn(request: object, options?: EtcdCallOptions): Promise<EtcdTxnReply>;
    deleteRange(request: object, options?: EtcdCallOptions): Promise<{ readonly deleted: string }>;
  };
  readonly leaseClient: {
    leaseGrant(request: object, options?: EtcdCallOptions): Promise<{ readonly TTL: string }>;
    leaseRevoke(request: object, options?: EtcdCallOptions): Promise<unknown>;
    leaseTimeToLive(request: object, options?: EtcdCallOptions): Promise<EtcdTimeToLiveReply>;
    leaseKeepAlive(options?: EtcdCallOptions): Promise<EtcdStream<EtcdKeepAliveReply>>;
  };
  readonly watchClient: {
    watch(options?: EtcdCallOptions): Promise<EtcdStream<EtcdWatchReply>>;
  };
  readonly maintenance: {
    status(options?: EtcdCallOptions): Promise<{ readonly version: string }>;
  };
  close(): void;
}

/** Describes a value that is not a supported client, for an error message. Returns `undefined` if it is supported. */
export function clientProblem(client: unknown): string | undefined {
  const { kv, leaseClient, watchClient, close } = Object(client) as Record<string, unknown>;
  if (!hasMethod(kv, 'txn') || !hasMethod(leaseClient, 'leaseKeepAlive') || !hasMethod(watchClient, 'watch'))
    return show(client);
  // A namespace has no close(). It is rejected because the raw calls used here would bypass its prefix.
  return typeof close === 'function' ? undefined : 'a namespace of a client';
}

/** The etcd endpoints. All requests use the current one, and move to the next when it fails. */
export class EtcdEndpoints {
  /** Called when the current endpoint changes. */
  onMove: (() => void) | undefined;
  /** The hosts, for messages. */
  readonly address: string;
  readonly #clients = new Map<string, EtcdClient>();
  #index: number;

  private constructor(
    readonly hosts: readonly string[],
    private readonly make: (host: string) => EtcdClient,
    /** Whether the client is the user's. Such a client picks the member, retries by itself, and is never closed. */
    readonly given = false,
  ) {
    this.address = hosts.join(', ');
    // A random start spreads the processes over the members.
    this.#index = Math.floor(Math.random() * hosts.length);
  }

  static own(hosts: readonly string[], make: (host: string) => EtcdClient): EtcdEndpoints {
    return new EtcdEndpoints(hosts, make);
  }

  static given(client: EtcdClient): EtcdEndpoints {
    return new EtcdEndpoints(['the given client'], () => client, true);
  }

  get current(): string {
    return this.hosts[this.#index] as string;
  }

  clientOf(host: string): EtcdClient {
    const client = this.#clients.get(host) ?? this.make(host);
    this.#clients.set(host, client);
    return client;
  }

  /** Moves on to the next endpoint if `host` is still the current one. */
  failed(host: string): void {
    if (host !== this.current || this.hosts.length < 2) return;
    this.#index = (this.#index + 1) % this.hosts.length;
    this.onMove?.();
  }

  /** Closes the store's own clients. The next use creates a new client, which authenticates again. */
  close(hosts = this.hosts): void {
    for (const host of hosts) {
      if (!this.given) this.#clients.get(host)?.close();
      this.#clients.delete(host);
    }
  }
}

type Etcd3Class = new (options: object) => EtcdClient;

/** A pass-through policy that disables the fault handling of etcd3. The store chooses members and retries by itself. */
const ONCE = { execute: async <T>(work: () => T | Promise<T>): Promise<T> => work() };

/** The argument of gRPC's `callInvocationTransformer`. */
interface Invocation {
  readonly call: EtcdCall;
  readonly callOptions: EtcdCallOptions;
}
type Transform = (invocation: Invocation) => Invocation;

const installed = optionalPackage('etcd3', 'Etcd3', async (rethrow) => {
  try {
    return await import('etcd3');
  } catch (error) {
    return rethrow(error);
  }
});

let stores = 0;

/**
 * Returns a factory of single-member clients. One client for all members would pick a random member for each call.
 * @param callTimeout the timeout of an authentication request, in ms
 */
export async function ownClients(
  { auth, credentials, options }: Pick<EtcdSettings, 'auth' | 'credentials' | 'options'>,
  callTimeout: number,
  library: OptionalPackage = installed,
): Promise<(host: string) => EtcdClient> {
  const { Etcd3 } = await loadPackage<{ Etcd3: Etcd3Class }>(
    'etcdStore',
    library,
    'hosts needs a client. Install etcd3, or pass a client.',
  );
  stores += 1;
  const given = options['grpcOptions'] as { readonly callInvocationTransformer?: Transform } | undefined;
  const grpcOptions = {
    // Detects a connection whose packets are dropped. etcd rejects pings that are less than 5 s apart.
    'grpc.keepalive_time_ms': 10_000,
    'grpc.keepalive_timeout_ms': 3_000,
    'grpc.initial_reconnect_backoff_ms': 50,
    'grpc.max_reconnect_backoff_ms': 1_000,
    // The names of all entries of a session arrive in one message.
    'grpc.max_receive_message_length': -1,
    'grpc.enable_channelz': 0,
    ...given,
    // etcd3 does not expose its calls, and the store needs them for cancellation.
    callInvocationTransformer: (invocation: Invocation): Invocation => {
      invocation.callOptions.started?.(invocation.call);
      return given?.callInvocationTransformer?.(invocation) ?? invocation;
    },
    // gRPC shares a connection between clients with equal options. A unique value keeps one store from closing
    // another's.
    'grpc.secondary_user_agent': `nestjs-distributed-lock/${stores}`,
  };
  return (host) => {
    try {
      return new Etcd3({
        faultHandling: { host: () => ONCE, global: ONCE },
        ...options,
        hosts: host,
        grpcOptions,
        ...(credentials && { credentials }),
        ...(auth && { auth: { ...auth, callOptions: () => ({ deadline: Date.now() + callTimeout }) } }),
      });
    } catch (error) {
      throw new LockOptionsError(`etcdStore: etcd3 rejected the options: ${(error as Error).message}`);
    }
  };
}
