import type { ListedKey, ListRequest, RetryListener, StoreInspection } from '../../../core/contract/index.js';
import { LockStoreError, type LockError } from '../../../core/errors/index.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import { checkRisks } from '../../common/data-loss.js';
import type { Opening } from '../../common/lifecycle.js';
import type { Entered, EntryRequest, QueueDialect, QueuePosition } from '../queue-dialect.js';
import type { Entry } from '../queue-entry.js';
import { EtcdEndpoints, ownClients } from './etcd-client.js';
import type { EtcdClient } from './etcd-driver.js';
import { EtcdEntries } from './etcd-entries.js';
import { toLockError, unreached } from './etcd-errors.js';
import { EtcdHolders } from './etcd-holders.js';
import { EtcdNames, newLeaseId } from './etcd-names.js';
import type { EtcdSettings } from './etcd-options.js';
import { get, put } from './etcd-protocol.js';
import { EtcdRequests } from './etcd-requests.js';
import { EtcdSessions, type EtcdSession } from './etcd-sessions.js';
import { EtcdWatches } from './etcd-watches.js';

const PROBE_TTL_SECONDS = 5;
/** The patch releases that stop a former leader from revoking live leases. */
const LEASE_FIX_PATCHES: Partial<Record<string, number>> = { '3.4': 31, '3.5': 13 };
const UPGRADE = 'Upgrade every member to 3.5.13 or later, or to 3.4.31 or a later 3.4 release';

/**
 * The arguments for `if()` or `and()` of an etcd3 client without a namespace. The transaction succeeds only while the
 * lock's entry exists.
 */
export type EtcdClause = readonly [name: string, column: 'Create', comparator: '==', revision: string];

/** Implements lock queues in etcd. Entries are ordered by their create revision. */
export class EtcdDialect implements QueueDialect<EtcdSession, EtcdClause> {
  readonly name = 'etcd';
  readonly address: string;
  readonly description: string;
  warnings: readonly string[] = [];
  onWarning: ((warning: string) => void) | undefined;
  readonly #names: EtcdNames;
  readonly #endpoints: EtcdEndpoints;
  readonly #requests: EtcdRequests;
  readonly #watches: EtcdWatches;
  readonly #sessions: EtcdSessions;
  readonly #entries: EtcdEntries;
  readonly #holders: EtcdHolders;
  #newClient!: (host: string) => EtcdClient;

  constructor(private readonly settings: EtcdSettings) {
    const { client, hosts = [], auth, prefix, commandTimeout, pollInterval } = settings;
    this.#names = new EtcdNames(prefix);
    this.#endpoints = client
      ? EtcdEndpoints.given(client)
      : EtcdEndpoints.own(hosts, (host) => this.#newClient(host), auth);
    this.address = this.#endpoints.address;
    this.description = `${this.address}, prefix "${prefix}"`;
    this.#requests = new EtcdRequests(this.#endpoints, commandTimeout);
    this.#watches = new EtcdWatches(this.#endpoints, {
      interval: pollInterval,
      timeout: commandTimeout,
      onFailing: (reason) =>
        this.onWarning?.(
          `etcd at ${this.address}: keys cannot be watched: ${reason}. The watch stream is being reopened. Until then, waiters poll ` +
            `every ${pollInterval} ms. If permission was denied, grant the etcd user read access to all keys under the prefix.`,
        ),
      onRestored: () => this.onWarning?.(`etcd at ${this.address}: wake-ups arrive again.`),
    });
    this.#sessions = new EtcdSessions(this.#requests, this.#names, this.#watches, (session) =>
      this.#entries.check(session),
    );
    this.#entries = new EtcdEntries(this.#requests, this.#names, this.#sessions);
    this.#holders = new EtcdHolders(this.#requests, this.#names);
  }

  async open({ signal, onRetry }: Opening): Promise<void> {
    const { client, connectTimeout } = this.settings;
    if (!client) this.#newClient = await ownClients(this.settings);
    try {
      const risks = await unlessAborted(probe(this.#requests, this.#names, connectTimeout, onRetry), signal);
      this.warnings = checkRisks(risks, this.settings, 'etcdStore');
    } catch (error) {
      if (signal.aborted) this.#requests.closed = signal.reason as LockStoreError;
      this.#endpoints.close();
      throw unreached(this.address, connectTimeout, error);
    }
  }

  async close(reason: LockStoreError, keepHolds = false): Promise<void> {
    await this.#sessions.close(reason, keepHolds);
    this.#watches.close();
    this.#requests.closed = reason;
    this.#endpoints.close();
  }

  session(ttl: number): Promise<EtcdSession> {
    return this.#sessions.get(ttl);
  }

  enter(session: EtcdSession, request: EntryRequest): Promise<Entered> {
    return this.#entries.enter(session, request);
  }

  poll(_session: EtcdSession, request: EntryRequest, entry: Entry): Promise<QueuePosition> {
    return this.#entries.poll(request, entry);
  }

  watch(_session: EtcdSession, _key: string, ahead: string, notify: () => void, seen = 0n): Promise<() => void> {
    return Promise.resolve(this.#watches.add(ahead, seen, notify));
  }

  leave(owner: string): Promise<boolean> {
    return this.#entries.leave(owner);
  }

  clauseOf(_key: string, { id, fence }: Entry): EtcdClause {
    return [id, 'Create', '==', String(fence)];
  }

  inspect(key: string): Promise<StoreInspection | undefined> {
    return this.#holders.inspect(this.#names.queue(key));
  }

  list(request: ListRequest): Promise<ListedKey[]> {
    return this.#holders.list(request);
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return this.#holders.remove(this.#names.queue(key), owner);
  }

  toLockError(error: unknown): LockError {
    return toLockError(error, this.address);
  }
}

/**
 * Sends each kind of request once, so that a wrong password or a missing permission fails the start-up. Returns the
 * server's risks.
 */
async function probe(
  requests: EtcdRequests,
  names: EtcdNames,
  timeout: number,
  onRetry: RetryListener,
): Promise<string[]> {
  const until = performance.now() + timeout;
  const left = (): number => Math.max(1, until - performance.now());
  const lease = newLeaseId();
  await requests.grantLease(lease, PROBE_TTL_SECONDS, timeout, onRetry);
  try {
    const name = names.session(lease);
    await requests.txn({ success: [put(name, '', lease), get(name)] }, left());
    return await checkVersion(requests, left());
  } finally {
    // If this fails, the lease expires.
    await requests.revokeLease(lease, left()).catch(() => undefined);
  }
}

/**
 * Refuses etcd 3.2, which ignores the range of a comparison and would grant a held key again, and 3.3, which cannot
 * report the progress of a watch. Returns the risk of a version that can revoke live leases.
 * @see https://github.com/etcd-io/etcd/issues/15247
 */
async function checkVersion(requests: EtcdRequests, timeout: number): Promise<string[]> {
  let version: string;
  try {
    ({ version } = (await requests.request((rpc, options) => rpc.status(options), timeout)).reply);
  } catch (error) {
    // Only newer versions restrict the status to administrators.
    if ((error as LockStoreError).retryable) throw error;
    return [];
  }
  const found = `etcd at ${requests.endpoints.address} has version ${version}`;
  if (/^3\.[0-3]\./.test(version))
    throw new LockStoreError(`${found}, which is too old for locks. ${UPGRADE}`, { retryable: false });
  const [, minor = '', patch] = /^(\d+\.\d+)\.(\d+)/.exec(version) ?? [];
  if (patch === undefined)
    return [
      `etcd at ${requests.endpoints.address} does not report its version, and an old one can grant a key twice. ${UPGRADE}.`,
    ];
  const fixedPatch = LEASE_FIX_PATCHES[minor];
  if (fixedPatch === undefined || Number(patch) >= fixedPatch) return [];
  return [
    `${found}, in which a leader that resumes after a pause can revoke all leases, so that a key briefly has two holders. ` +
      `${UPGRADE}.`,
  ];
}
