import { LockOptionsError } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import type { EtcdCall, EtcdCallOptions, EtcdClient } from './etcd-client.js';
import type { EtcdSettings } from './etcd-options.js';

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
