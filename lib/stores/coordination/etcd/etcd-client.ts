import { LockOptionsError, OR_PASS_CLIENT } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import type { EtcdCall, EtcdCallOptions, EtcdClient } from './etcd-driver.js';
import { isStaleLogin, StaleLoginError } from './etcd-errors.js';
import { EtcdLogin, type EtcdAuth } from './etcd-login.js';
import type { EtcdSettings } from './etcd-options.js';
import { EtcdRpc, internalsProblem } from './etcd3-internals.js';

type Etcd3Class = new (options: object) => EtcdClient;

/** Disables the fault handling of etcd3, because the store chooses members and retries by itself. */
const ONCE = { execute: async <T>(work: () => T | Promise<T>): Promise<T> => work() };

/** The argument of gRPC's `callInvocationTransformer`. */
interface Invocation {
  readonly call: EtcdCall;
  readonly callOptions: EtcdCallOptions;
  readonly metadata: { set(name: string, value: string): void };
  readonly callback?: ((error: Error | null, reply?: unknown) => void) | undefined;
}
type Transform = (invocation: Invocation) => Invocation;

export type Send<T> = (rpc: EtcdRpc, options: EtcdCallOptions) => Promise<T>;

interface Member {
  readonly rpc: EtcdRpc;
  readonly login: EtcdLogin | undefined;
}

/** NAT gateways forget an idle connection after as little as 4 minutes. */
const IDLE_TIMEOUT_MS = 30_000;

const installed = optionalPackage('etcd3', 'Etcd3', async (rethrow) => {
  try {
    return await import('etcd3');
  } catch (error) {
    return rethrow(error);
  }
});

let stores = 0;

/** Sends all requests to one member, and moves to the next when it fails. */
export class EtcdEndpoints {
  onMove: (() => void) | undefined;
  readonly address: string;
  readonly #members = new Map<string, Member>();
  #index: number;

  private constructor(
    readonly hosts: readonly string[],
    private readonly make: (host: string) => EtcdClient,
    private readonly auth: EtcdAuth | undefined,
    /** Whether the client is the user's, which picks the member and retries by itself. */
    readonly given = false,
  ) {
    this.address = hosts.join(', ');
    // A random start spreads the processes over the members.
    this.#index = Math.floor(Math.random() * hosts.length);
  }

  static own(hosts: readonly string[], make: (host: string) => EtcdClient, auth?: EtcdAuth): EtcdEndpoints {
    return new EtcdEndpoints(hosts, make, auth);
  }

  static given(client: EtcdClient): EtcdEndpoints {
    return new EtcdEndpoints(['the given client'], () => client, undefined, true);
  }

  get current(): string {
    return this.hosts[this.#index] as string;
  }

  send<T>(host: string, send: Send<T>, options: EtcdCallOptions = {}): Promise<T> {
    const { rpc, login } = this.#memberAt(host);
    return login ? login.use((token) => send(rpc, { ...options, token })) : send(rpc, options);
  }

  discardToken(host: string, token: string | undefined): void {
    this.#members.get(host)?.login?.discard(token);
  }

  failed(host: string): void {
    if (host !== this.current || this.hosts.length < 2) return;
    this.#index = (this.#index + 1) % this.hosts.length;
    this.onMove?.();
  }

  close(): void {
    for (const { rpc, login } of this.#members.values()) {
      login?.close();
      if (!this.given) rpc.close();
    }
    this.#members.clear();
  }

  #memberAt(host: string): Member {
    return this.#members.getOrInsertComputed(host, () => {
      const rpc = new EtcdRpc(this.make(host));
      return { rpc, login: this.auth && new EtcdLogin(rpc, this.auth) };
    });
  }
}

/** Returns a factory of single-member clients, because etcd3 would pick a random member for each call. */
export async function ownClients(
  { credentials, options }: Pick<EtcdSettings, 'credentials' | 'options'>,
  library: OptionalPackage = installed,
): Promise<(host: string) => EtcdClient> {
  const { Etcd3 } = await loadPackage<{ Etcd3: Etcd3Class }>('etcdStore', library, [
    'hosts needs a client. Install etcd3',
    OR_PASS_CLIENT,
    '.',
  ]);
  stores += 1;
  const given = options['grpcOptions'] as { readonly callInvocationTransformer?: Transform } | undefined;
  const grpcOptions = {
    // Detects dropped packets, even during a login, which no timeout of the store cancels. The sum is within the 20 s
    // that remain of a default lease. etcd rejects pings less than 5 s apart.
    'grpc.keepalive_time_ms': 6_000,
    // This timer fires before a waiting reply is read, so it must outlast two turns of a busy event loop.
    'grpc.keepalive_timeout_ms': 9_000,
    // etcd also rejects pings without a call in flight, so an idle connection cannot be kept alive.
    'grpc.client_idle_timeout_ms': IDLE_TIMEOUT_MS,
    'grpc.initial_reconnect_backoff_ms': 50,
    'grpc.max_reconnect_backoff_ms': 1_000,
    // The names of all entries of a session arrive in one message.
    'grpc.max_receive_message_length': -1,
    'grpc.enable_channelz': 0,
    ...given,
    callInvocationTransformer: (invocation: Invocation): Invocation => {
      // etcd3 does not expose its calls, and the store needs them for cancellation.
      invocation.callOptions.started?.(invocation.call);
      const authorized = withToken(invocation);
      return given?.callInvocationTransformer?.(authorized) ?? authorized;
    },
    // gRPC shares a connection between clients with equal options, so one store could close another's.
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

function withToken(invocation: Invocation): Invocation {
  const { callOptions, metadata, callback } = invocation;
  if (callOptions.token === undefined) return invocation;
  metadata.set('token', callOptions.token);
  if (callback === undefined) return invocation;
  // If etcd3 recognized the refusal, it would retry forever with the same token.
  return {
    ...invocation,
    callback: (error, reply) => callback(isStaleLogin(error) ? new StaleLoginError() : error, reply),
  };
}
