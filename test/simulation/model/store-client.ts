import {
  leaseDeadline,
  modeOf,
  type AcquireRequest,
  type AcquireResult,
  type LockStore,
  type QueueStatus,
  type RenewOutcome,
  type RenewRequest,
  type StoreGuarantees,
  type StoreHold,
  type StoreInspection,
  type Timer,
  type TransferRequest,
} from '../../../lib/core/contract/index.js';
import { CLAIM_PREFIX } from '../../../lib/core/keys/index.js';
import type { Environment } from '../environment.js';
import type { Host, Traffic } from './host.js';
import type { StoreServer } from './store-server.js';

const POLL_INTERVAL_MS = 500;
const SESSION_TTL_MS = 3_000;
const HEARTBEAT_INTERVAL_MS = SESSION_TTL_MS / 3;

/** What the engine was told about a key that it did not get. */
export interface StatusReport {
  readonly key: string;
  readonly exclusive: boolean;
  readonly kind: QueueStatus['kind'];
  readonly at: number;
}

interface ModelHold extends StoreHold {
  validUntil: number;
}

interface Owner {
  /** A readable and repeatable replacement for the random owner token. */
  readonly name: string;
  acquiresSent: number;
  /** The number of acquires that were sent before a release that the server has applied. */
  acquiresCancelled: number;
}

/** The `LockStore` of one process. It keeps the store contract and promises nothing beyond it. */
export class StoreClient implements LockStore {
  readonly name = 'model';
  readonly modes = ['exclusive', 'shared', 'permits'] as const;
  readonly guarantees: StoreGuarantees;
  readonly renew?: LockStore['renew'];
  readonly transfer?: LockStore['transfer'];

  readonly reports: StatusReport[] = [];
  /** The owners that hold a key or are requesting one, with that key. */
  readonly activeOwners = new Map<Owner, string>();
  /** The invariants know that `minHold` ends with a session. */
  readonly allowDataLoss = true;
  readonly #owners = new Map<string, Owner>();
  readonly #holds = new Map<Owner, ModelHold>();
  #heartbeat: Timer | undefined;

  constructor(
    private readonly host: Host,
    private readonly server: StoreServer,
    private readonly environment: Environment,
  ) {
    const { store } = environment;
    this.guarantees = {
      ownership: true,
      fencing: 'global',
      survivesFailover: true,
      reach: 'network',
      fifo: store !== 'polling',
      wakeUp: store === 'polling' ? 'poll' : 'push',
      expiry: store === 'session' ? 'session' : 'lease',
    };
    if (store === 'session') {
      this.#scheduleHeartbeat();
    } else {
      this.renew = (requests) => this.#renew(requests);
      this.transfer = (request) => this.#transfer(request);
    }
  }

  open(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<void> {
    this.#heartbeat?.cancel();
    return Promise.resolve();
  }

  async acquire(request: AcquireRequest): Promise<AcquireResult> {
    const owner = this.#owner(request.owner);
    try {
      this.activeOwners.set(owner, request.key);
      return await this.#acquire(owner, request);
    } catch (error) {
      if (!request.signal.aborted) this.#report(request, 'unreachable');
      throw error;
    } finally {
      if (!this.#holds.has(owner)) this.activeOwners.delete(owner);
    }
  }

  async abandon(_key: string, owner: string): Promise<void> {
    await this.#release(this.#owner(owner));
  }

  async inspect(key: string): Promise<StoreInspection | undefined> {
    const [holder] = await this.#request(`inspect ${key}`, () => this.server.holdersOf(key));
    if (holder === undefined) return undefined;
    if (holder.process !== this.host.name) this.#report({ key, mode: modeOf(holder.limit) }, 'contended');
    // Only jobs depend on the owner token. Locks have to work without it.
    const owner = key.startsWith(CLAIM_PREFIX) ? this.server.tokenOf(holder.owner) : undefined;
    return { label: holder.label, fence: holder.fence, owner };
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return this.#request(`forceRelease ${key}`, () => this.server.forceRelease(key, owner && this.#owner(owner).name));
  }

  async #acquire(owner: Owner, request: AcquireRequest): Promise<AcquireResult> {
    const { key, label, signal } = request;
    const applicant = { key, owner: owner.name, process: this.host.name, label, limit: request.mode.limit };
    const ttl = this.guarantees.expiry === 'session' ? SESSION_TTL_MS : request.ttl;
    const queues = request.wait && this.guarantees.fifo;
    let wake: (() => void) | undefined;
    const notify = queues ? () => this.host.receive(() => wake?.()) : undefined;

    for (;;) {
      const sentAt = this.host.now();
      const sequence = ++owner.acquiresSent;
      const grant = await this.#request(`acquire ${key} for ${owner.name}`, () =>
        // The contract orders a release after the owner's earlier acquires, even if it overtakes them.
        sequence > owner.acquiresCancelled ? this.server.acquire(applicant, ttl, notify) : undefined,
      );
      if (grant !== undefined) {
        const validUntil = leaseDeadline(sentAt, ttl);
        const hold = { key, owner: request.owner, fence: grant.fence, validUntil, release: () => this.#release(owner) };
        this.#holds.set(owner, hold);
        return { acquired: true, hold };
      }

      this.#report(request, 'contended');
      if (!queues) return { acquired: false };
      request.onStatus({ kind: 'contended' });
      signal.throwIfAborted();
      await new Promise<void>((resolve) => {
        const resume = (): void => {
          poll.cancel();
          signal.removeEventListener('abort', resume);
          resolve();
        };
        const poll = this.host.after(POLL_INTERVAL_MS, resume);
        signal.addEventListener('abort', resume);
        wake = resume;
      });
      signal.throwIfAborted();
    }
  }

  async #renew(requests: readonly RenewRequest[]): Promise<RenewOutcome[]> {
    const sentAt = this.host.now();
    const leases = requests.map(({ hold, ttl }) => ({ hold: hold as ModelHold, ttl, owner: this.#owner(hold.owner) }));
    try {
      const summary = leases.map(({ owner, ttl }) => `${owner.name} for ${ttl}`).join(', ');
      const grants = await this.#request(
        `renew ${summary}`,
        () => leases.map(({ owner, ttl }) => this.server.renew(owner.name, ttl)),
        'renewal',
      );
      return leases.map(({ hold, ttl, owner }, index) => {
        if (grants[index] === undefined) {
          this.#forget(owner);
          return 'lost';
        }
        hold.validUntil = leaseDeadline(sentAt, ttl);
        return 'renewed';
      });
    } catch (error) {
      // The contract allows both ways to report a missing reply.
      if (Math.random() < 0.25) throw error;
      return requests.map(() => 'unknown');
    }
  }

  async #transfer({ key, from, owner: token, label, ttl }: TransferRequest): Promise<StoreHold | undefined> {
    const [previous, owner] = [this.#owner(from), this.#owner(token)];
    const applicant = { key, owner: owner.name, process: this.host.name, label, limit: 1 };
    const validUntil = leaseDeadline(this.host.now(), ttl);
    const sequence = ++owner.acquiresSent;
    this.#forget(previous);
    const grant = await this.#request(`transfer ${key} from ${previous.name} to ${owner.name}`, () =>
      sequence > owner.acquiresCancelled ? this.server.transfer(previous.name, applicant, ttl) : undefined,
    );
    return grant && { key, owner: token, fence: grant.fence, validUntil, release: () => this.#release(owner) };
  }

  #release(owner: Owner): Promise<boolean> {
    const { acquiresSent } = owner;
    this.#forget(owner);
    return this.#request(`release ${owner.name}`, () => {
      owner.acquiresCancelled = Math.max(owner.acquiresCancelled, acquiresSent);
      return this.server.release(owner.name);
    });
  }

  #scheduleHeartbeat(): void {
    this.#heartbeat = this.host.after(HEARTBEAT_INTERVAL_MS, () => {
      this.#scheduleHeartbeat();
      const validUntil = leaseDeadline(this.host.now(), SESSION_TTL_MS);
      const holds = [...this.#holds];
      this.host.send(() => {
        const grants = this.server.heartbeat(this.host.name, SESSION_TTL_MS);
        if (holds.length === 0) return;
        this.host.receive(() => {
          for (const [owner, hold] of holds) {
            if (this.#holds.get(owner) !== hold) continue;
            if (grants.some(({ fence }) => fence === hold.fence)) {
              hold.validUntil = Math.max(hold.validUntil, validUntil);
            } else {
              this.#forget(owner);
              hold.onLost?.(new Error('the session no longer has the key'));
            }
          }
        });
      });
    });
  }

  /** Runs `operation` on the server. A request that has timed out may still be applied later. */
  #request<T>(summary: string, operation: () => T, traffic?: Traffic): Promise<T> {
    return new Promise((resolve, reject) => {
      const timeout = this.host.after(this.environment.timeout, () => {
        this.host.log(`timeout of ${summary}`);
        reject(new Error('the request timed out'));
      });
      this.host.send(() => {
        const reply = operation();
        this.host.receive(() => {
          timeout.cancel();
          resolve(reply);
        }, traffic);
      }, traffic);
    });
  }

  #owner(token: string): Owner {
    let owner = this.#owners.get(token);
    if (owner === undefined) {
      // The token of a detached lock comes from another process.
      const name = this.server.ownerNames.get(token) ?? `${this.host.name}/${this.#owners.size + 1}`;
      this.server.ownerNames.set(token, name);
      owner = { name, acquiresSent: 0, acquiresCancelled: 0 };
      this.#owners.set(token, owner);
    }
    return owner;
  }

  #forget(owner: Owner): void {
    this.#holds.delete(owner);
    this.activeOwners.delete(owner);
  }

  #report({ key, mode }: Pick<AcquireRequest, 'key' | 'mode'>, kind: StatusReport['kind']): void {
    this.reports.push({ key, exclusive: mode.limit === 1, kind, at: this.host.now() });
  }
}
