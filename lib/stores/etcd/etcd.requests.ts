import { systemClock } from '../../core/contract/index.js';
import type { LockError, LockUnavailableError } from '../../core/errors/index.js';
import { inChunks } from '../../utils/in-chunks.js';
import { bounded } from '../shared/bounded.js';
import type { Opening } from '../shared/opened.js';
import type { EtcdCall, EtcdCallOptions, EtcdClient, EtcdKeyValue, EtcdTxnReply } from './etcd.client.js';
import type { EtcdEndpoints } from './etcd.endpoints.js';
import { failureOf, isDeadline, isStaleLogin, noAnswerError, toLockError } from './etcd.errors.js';
import { created, found, hasRemoved, MOST_OPERATIONS, remove, txnReply, type EtcdTxn } from './etcd.protocol.js';
import { sleep } from '../../utils/clock.js';

export interface Answer<T> {
  readonly reply: T;
  /** When the request was sent for the first time, on the monotonic clock. */
  readonly start: number;
  /** It was sent more than once, and may have been carried out more than once. */
  readonly repeated: boolean;
}

/** A request as a client is given it. It may be sent again: carried out twice, it must come to the same. */
type Send<T> = (client: EtcdClient, options: EtcdCallOptions) => Promise<T>;
type OnTrouble = Opening['onTrouble'];

const SHORTEST_TRY = 200;
const TRIES = 3;
const FIRST_PAUSE = 20;
const LONGEST_PAUSE = 200;
/** ms that a given client, which keeps to its deadlines by itself, is waited for beyond them. */
const GRACE = 50;

const maybeApplied = new WeakSet<object>();

/** Whether a request that failed so may have been carried out, or may still be. */
export function mayStillHappen(error: unknown): boolean {
  return maybeApplied.has(error as object);
}

/** Sends requests, each bounded in time. A member that is silent costs a part of that, and the others are tried within the rest. */
export class EtcdRequests {
  /** Why nobody is to be asked any more. It may come at any time. */
  closed: LockUnavailableError | undefined;

  constructor(
    readonly endpoints: EtcdEndpoints,
    /** ms */
    readonly commandTimeout: number,
  ) {}

  /** @param timeout ms @param onTrouble called with each failure after which it is sent again @throws LockUnavailableError */
  ask<T>(send: Send<T>, timeout = this.commandTimeout, onTrouble?: OnTrouble): Promise<Answer<T>> {
    if (this.closed) return Promise.reject(this.closed);
    return new Request(this, send, timeout, onTrouble).answer();
  }

  txn(txn: EtcdTxn, timeout?: number): Promise<Answer<EtcdTxnReply>> {
    return this.ask((client, options) => client.kv.txn(txn, options).then((reply) => txnReply(txn, reply)), timeout);
  }

  /** Carries out any number of operations, in parts that etcd takes. @returns what each has found */
  each(operations: readonly object[]): Promise<(EtcdKeyValue | undefined)[]> {
    return inChunks(operations, MOST_OPERATIONS, async (success) => {
      const { reply } = await this.txn({ success });
      return success.map((_, index) => found(reply, index));
    });
  }

  /** @returns whether there was an entry of that name */
  remove(name: string): Promise<Answer<boolean>> {
    const key = Buffer.from(name);
    return this.ask((client, options) => client.kv.deleteRange({ key }, options).then(hasRemoved));
  }

  /** Removes the entry, but none that was made under its name since. */
  removeExactly({ key, create_revision }: EtcdKeyValue): Promise<Answer<EtcdTxnReply>> {
    const name = String(key);
    return this.txn({ compare: [created(name, create_revision)], success: [remove(name)] });
  }

  /** @param ID a number of the caller's own, so that a request that is sent twice makes one lease @param TTL in s */
  grantLease(ID: string, TTL: number, timeout?: number, onTrouble?: OnTrouble): Promise<Answer<{ TTL: string }>> {
    return this.ask((client, options) => client.leaseClient.leaseGrant({ TTL, ID }, options), timeout, onTrouble);
  }

  revokeLease(ID: string, timeout?: number): Promise<unknown> {
    return this.ask((client, options) => client.leaseClient.leaseRevoke({ ID }, options), timeout);
  }
}

class Request<T> {
  readonly #start = systemClock.now();
  #sent = 0;
  #maybeApplied = false;
  /** The last failure that says more than that the time was over. */
  #reason: Error | undefined;

  constructor(
    private readonly requests: EtcdRequests,
    private readonly send: Send<T>,
    private readonly timeout: number,
    private readonly onTrouble?: OnTrouble,
  ) {}

  async answer(): Promise<Answer<T>> {
    const { endpoints } = this.requests;
    for (let failures = 0; ; failures += 1) {
      const host = endpoints.current;
      try {
        const reply = await this.#once(host);
        return { reply, start: this.#start, repeated: this.#sent > 1 };
      } catch (error) {
        const failure = failureOf(error);
        this.#maybeApplied ||= failure.maybeApplied;
        const renewable = isStaleLogin(error) && failures === 0;
        if (renewable) endpoints.close([host]);
        else endpoints.failed(host);
        if (failure.transient && !isDeadline(error)) this.#reason = error as Error;
        const reported = this.#reported(error);
        if (this.requests.closed || !(failure.transient || renewable) || this.#left() <= 0) throw reported;
        this.onTrouble?.(reported);
      }
      // No member is asked twice in a row without a pause.
      const pause = Math.min(FIRST_PAUSE * 2 ** Math.floor(failures / endpoints.hosts.length), LONGEST_PAUSE);
      if ((failures + 1) % endpoints.hosts.length === 0)
        await sleep(systemClock, Math.min(pause, Math.max(1, this.#left())));
    }
  }

  #once(host: string): Promise<T> {
    const { endpoints } = this.requests;
    const client = endpoints.clientOf(host);
    const late = (): Error => noAnswerError(this.timeout);
    if (endpoints.given) {
      return bounded(() => this.send(client, this.#deadlines()), { timeout: this.#left() + GRACE, late });
    }
    // gRPC's own deadline would be a timer here and another one in etcd, at every call: what it does in the end is done here.
    let call: EtcdCall | undefined;
    let over = false;
    const started = (begun: EtcdCall): void => {
      call = begun;
      // It was held up by a login. It can be cancelled once it is under way.
      if (over) queueMicrotask(() => begun.cancel());
    };
    this.#sent += 1;
    return bounded(() => this.send(client, { started }), {
      timeout: this.#timeForOne(Math.min(TRIES, endpoints.hosts.length)),
      late: () => {
        over = true;
        call?.cancel();
        return late();
      },
    });
  }

  /** etcd3 reads the options again whenever it tries again, which it does on another member: a deadline for each. */
  #deadlines(): EtcdCallOptions {
    let reading = false;
    const next = (): number => {
      if (!reading) this.#sent += 1;
      reading = true;
      queueMicrotask(() => (reading = false));
      return Date.now() + this.#timeForOne(TRIES);
    };
    return {
      get deadline() {
        return next();
      },
    };
  }

  #timeForOne(tries: number): number {
    return Math.max(1, Math.min(Math.max(SHORTEST_TRY, this.timeout / tries), this.#left()));
  }

  #left(): number {
    return this.#start + this.timeout - systemClock.now();
  }

  /** The last try may have had no time left: an earlier one says why. */
  #reported(last: unknown): LockError {
    const reason = isDeadline(last) ? (this.#reason ?? last) : last;
    const reported = this.requests.closed ?? toLockError(reason, this.requests.endpoints.address);
    if (this.#maybeApplied) maybeApplied.add(reported);
    return reported;
  }
}
