import { LockOptionsError } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { hasMethod } from '../../../core/options/index.js';
import { show } from '../../../utils/show.js';
import type { EtcdSettings } from './etcd-options.js';
import { EtcdRpc, internalsProblem, type EtcdCall, type EtcdCallOptions } from './etcd3-internals.js';

/** An `Etcd3` client of etcd3 1.1. */
export interface EtcdClient {
  readonly maintenance: { status(): Promise<unknown> };
  close(): void;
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

/** The etcd endpoints. All requests use the current one, and move to the next when it fails. */
export class EtcdEndpoints {
  /** Called when the current endpoint changes. */
  onMove: (() => void) | undefined;
  /** The hosts, for messages. */
  readonly address: string;
  readonly #clients = new Map<string, EtcdRpc>();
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

  rpcOf(host: string): EtcdRpc {
    const rpc = this.#clients.get(host) ?? new EtcdRpc(this.make(host));
    this.#clients.set(host, rpc);
    return rpc;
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
  const create = (host: string): EtcdClient => {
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
  return (host) => {
    const client = create(host);
    const problem = internalsProblem(client);
    if (problem === undefined) return client;
    client.close();
    throw new LockOptionsError(`etcdStore: the installed etcd3 creates ${problem}. Install the tested version.`);
  };
}

/** Describes a value that is not a supported client, for an error message. Returns `undefined` if it is supported. */
export function clientProblem(client: unknown): string | undefined {
  if (!hasMethod(client, 'close')) {
    // The gRPC calls of a namespace would bypass its prefix.
    return hasMethod(client, 'namespace') ? 'a namespace of a client' : show(client);
  }
  const { maintenance } = client as { maintenance?: unknown };
  return hasMethod(maintenance, 'status') ? internalsProblem(client as EtcdClient) : show(client);
}
