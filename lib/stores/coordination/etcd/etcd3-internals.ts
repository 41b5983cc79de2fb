// The private API of etcd3. Its public API has no keep-alive with a reply, no lease with a chosen ID, and no watch
// stream whose liveness can be checked, so the store calls the gRPC services underneath.
import { hasMethod } from '../../../core/options/index.js';
import type { EtcdCallOptions, EtcdClient, EtcdStream } from './etcd-driver.js';
import type { EtcdKeepAliveReply, EtcdTimeToLiveReply, EtcdTxnReply, EtcdWatchReply } from './etcd-protocol.js';

const TESTED_VERSION = '1.1.2';

const SERVICES = {
  kv: ['txn', 'deleteRange'],
  leaseClient: ['leaseGrant', 'leaseRevoke', 'leaseTimeToLive', 'leaseKeepAlive'],
  watchClient: ['watch'],
};

/** An `Etcd3` with its gRPC services. etcd3 marks all but `auth` and `maintenance` as `@internal`. */
export interface RawClient extends EtcdClient {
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
  readonly auth: {
    authenticate(request: object, options?: EtcdCallOptions): Promise<{ readonly token: string }>;
  };
  readonly maintenance: {
    status(options?: EtcdCallOptions): Promise<{ readonly version: string }>;
  };
}

type Leases = RawClient['leaseClient'];

export class EtcdRpc {
  readonly #client: RawClient;

  constructor(client: EtcdClient) {
    this.#client = client as RawClient;
  }

  readonly txn: RawClient['kv']['txn'] = (...args) => this.#client.kv.txn(...args);
  readonly deleteRange: RawClient['kv']['deleteRange'] = (...args) => this.#client.kv.deleteRange(...args);
  readonly leaseGrant: Leases['leaseGrant'] = (...args) => this.#client.leaseClient.leaseGrant(...args);
  readonly leaseRevoke: Leases['leaseRevoke'] = (...args) => this.#client.leaseClient.leaseRevoke(...args);
  readonly leaseTimeToLive: Leases['leaseTimeToLive'] = (...args) => this.#client.leaseClient.leaseTimeToLive(...args);
  readonly leaseKeepAlive: Leases['leaseKeepAlive'] = (...args) => this.#client.leaseClient.leaseKeepAlive(...args);
  readonly watch: RawClient['watchClient']['watch'] = (...args) => this.#client.watchClient.watch(...args);
  readonly authenticate: RawClient['auth']['authenticate'] = (...args) => this.#client.auth.authenticate(...args);
  readonly status: RawClient['maintenance']['status'] = (...args) => this.#client.maintenance.status(...args);

  close(): void {
    this.#client.close();
  }
}

export function internalsProblem(client: EtcdClient): string | undefined {
  for (const [service, methods] of Object.entries(SERVICES)) {
    const missing = methods.find((method) => !hasMethod(Reflect.get(client, service), method));
    if (missing) return `a client without ${service}.${missing}() (the tested version of etcd3 is ${TESTED_VERSION})`;
  }
  return undefined;
}
