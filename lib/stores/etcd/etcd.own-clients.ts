import { LockOptionsError } from '../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';
import type { EtcdCall, EtcdCallOptions, EtcdClient } from './etcd.client.js';
import type { EtcdSettings } from './etcd.options.js';

type Etcd3Class = new (options: object) => EtcdClient;

/** etcd3's fault handling, switched off: which member is asked, and how often, is decided here. */
const ONCE = { execute: async <T>(work: () => T | Promise<T>): Promise<T> => work() };

/** What gRPC passes on before a call starts. */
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

/** How to make a client for one member: one for all would choose it at random for each call. @param callTimeout ms for a login */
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
    // Also a connection that swallows everything is given up before long. More often than every 5 s a server takes for abuse.
    'grpc.keepalive_time_ms': 10_000,
    'grpc.keepalive_timeout_ms': 3_000,
    'grpc.initial_reconnect_backoff_ms': 50,
    'grpc.max_reconnect_backoff_ms': 1_000,
    // The names of all entries of a session come in one message.
    'grpc.max_receive_message_length': -1,
    'grpc.enable_channelz': 0,
    ...given,
    // etcd3 keeps the calls to itself.
    callInvocationTransformer: (invocation: Invocation): Invocation => {
      invocation.callOptions.started?.(invocation.call);
      return given?.callInvocationTransformer?.(invocation) ?? invocation;
    },
    // The services of one store share a connection, those of different stores do not: one of them gives it up for all.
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
      throw new LockOptionsError(`etcdStore: etcd3 refuses the options: ${(error as Error).message}`);
    }
  };
}
