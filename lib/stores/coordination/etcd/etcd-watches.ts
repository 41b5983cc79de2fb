import { systemClock, type Timer } from '../../../core/contract/index.js';
import { Deadline } from '../../../core/deadline.js';
import { detailOf } from '../../../core/errors/index.js';
import { backoff } from '../../../utils/backoff.js';
import type { EtcdEndpoints } from './etcd-client.js';
import type { EtcdStream } from './etcd-driver.js';
import { isStaleLogin } from './etcd-errors.js';
import type { EtcdWatchReply } from './etcd-protocol.js';

const BACKOFF = { initial: 20, max: 1_000 };
/**
 * Consecutive failures that are not reported: one for a refused watch or a silent member, more for a restarting server
 * or an expired token.
 */
const TOLERATED_FAILURES = 1;
const TOLERATED_FAILURES_WHILE_DOWN = 7;

interface Watch {
  readonly name: string;
  /** The last revision in which the entry was known to exist. */
  seen: bigint;
  readonly notify: () => void;
  id?: string;
  /** Whether an earlier stream had the watch. */
  reopened?: boolean;
}

interface OpenStream {
  readonly host: string;
  readonly token: string | undefined;
  readonly stream: EtcdStream<EtcdWatchReply>;
  /** The watches that await their ID, in request order. */
  readonly pending: Watch[];
  readonly byId: Map<string, Watch>;
  repliedAt: number;
}

interface WatchSettings {
  /** The interval and the timeout of the stream's liveness check, in ms. */
  readonly interval: number;
  readonly timeout: number;
  readonly onFailing?: (reason: string) => void;
  readonly onRestored?: () => void;
}

/**
 * Notifies waiters when entries are deleted. All watches share one stream.
 *
 * Watches start at the current revision, because etcd serves past revisions only ten times a second. A waiter that last
 * saw an older revision is notified, so that it polls again.
 */
export class EtcdWatches {
  readonly #watches = new Set<Watch>();
  #open: OpenStream | undefined;
  #opening = false;
  #failures = 0;
  #reported = false;
  #timer: Timer | undefined;

  constructor(
    private readonly endpoints: EtcdEndpoints,
    private readonly settings: WatchSettings,
  ) {
    endpoints.onMove = () => {
      if (this.#open) this.#reopen(this.#open, 'the store has switched to another member', Infinity);
    };
  }

  add(name: string, seen: bigint, notify: () => void): () => void {
    const watch: Watch = { name, seen, notify };
    this.#watches.add(watch);
    if (this.#open) this.#register(this.#open, watch);
    else void this.#connect();
    return () => {
      this.#watches.delete(watch);
      this.#cancel(watch);
      // The stream stays open between waiters, because each session also has a watch.
      if (this.#watches.size === 0) this.#drop();
    };
  }

  close(): void {
    this.#watches.clear();
    this.#timer?.cancel();
    this.#drop();
  }

  async #connect(): Promise<void> {
    if (this.#opening) return;
    this.#opening = true;
    const host = this.endpoints.current;
    try {
      const { stream, token } = await this.endpoints.send(host, async (rpc, options) => ({
        stream: await rpc.watch(options),
        token: options.token,
      }));
      this.#opening = false;
      const open: OpenStream = { host, token, stream, pending: [], byId: new Map(), repliedAt: systemClock.now() };
      this.#open = open;
      stream.on('data', (reply) => this.#received(open, reply));
      stream.on('error', (error) => this.#reopen(open, detailOf(error), TOLERATED_FAILURES_WHILE_DOWN));
      stream.on('end', () => this.#reopen(open, 'its stream has ended', TOLERATED_FAILURES_WHILE_DOWN));
      for (const watch of this.#watches) this.#register(open, watch);
      if (this.#watches.size === 0) this.#drop();
      else this.#checkLater();
    } catch (error) {
      this.#opening = false;
      this.#retry(detailOf(error), TOLERATED_FAILURES_WHILE_DOWN);
    }
  }

  #register(open: OpenStream, watch: Watch): void {
    watch.reopened ||= watch.id !== undefined;
    delete watch.id;
    open.pending.push(watch);
    open.stream.write({ create_request: { key: Buffer.from(watch.name), filters: ['Noput'] } });
  }

  /** A watch that has no ID yet is cancelled when the ID arrives. */
  #cancel({ id }: Watch): void {
    if (id !== undefined && this.#open?.byId.delete(id)) this.#open.stream.write({ cancel_request: { watch_id: id } });
  }

  #received(open: OpenStream, reply: EtcdWatchReply): void {
    if (open !== this.#open) return;
    open.repliedAt = systemClock.now();
    if (reply.canceled && (reply.created || open.byId.has(reply.watch_id))) {
      this.#refused(open, reply.cancel_reason || 'the watch was refused');
      return;
    }
    this.#failures = 0;
    if (this.#reported) this.settings.onRestored?.();
    this.#reported = false;
    const watch = reply.created ? open.pending.shift() : open.byId.get(reply.watch_id);
    if (watch === undefined) return;
    if (reply.created) {
      watch.id = reply.watch_id;
      open.byId.set(reply.watch_id, watch);
      if (!this.#watches.has(watch)) this.#cancel(watch);
    }
    const revision = BigInt(reply.header.revision);
    // A server that has lost its data restarts its revisions.
    const changed = revision > watch.seen || (watch.reopened === true && revision < watch.seen);
    const removed = reply.created ? changed : reply.events.length > 0;
    if (!removed || !this.#watches.has(watch)) return;
    watch.seen = revision;
    watch.notify();
  }

  #refused(open: OpenStream, reason: string): void {
    if (isStaleLogin(reason)) {
      this.endpoints.discardToken(open.host, open.token);
      this.#reopen(open, reason, TOLERATED_FAILURES_WHILE_DOWN);
    } else {
      // A new stream may have a newer token, so only a second refusal means a missing permission.
      this.#reopen(open, reason, TOLERATED_FAILURES);
    }
  }

  #reopen(open: OpenStream, reason: string, tolerated: number): void {
    if (open !== this.#open) return;
    this.#drop();
    this.#retry(reason, tolerated);
  }

  #retry(reason: string, tolerated: number): void {
    if (this.#watches.size === 0) return;
    if (this.#failures >= tolerated && !this.#reported) {
      this.#reported = true;
      this.settings.onFailing?.(reason);
    }
    const delay = backoff(this.#failures, BACKOFF);
    this.#failures += 1;
    this.#timer?.cancel();
    this.#timer = systemClock.after(delay, () => void this.#connect());
  }

  #drop(): void {
    const open = this.#open;
    this.#open = undefined;
    if (open) hangUp(open.stream);
  }

  #checkLater(): void {
    this.#timer?.cancel();
    this.#timer = systemClock.after(this.settings.interval, () => this.#check());
  }

  /** Requests a progress notification, because a stream stays open when its server disappears silently. */
  #check(): void {
    const open = this.#open;
    if (open === undefined) return;
    const sentAt = systemClock.now();
    open.stream.write({ progress_request: {} });
    this.#timer = new Deadline(this.settings.timeout, () => {
      if (open.repliedAt >= sentAt) {
        this.#checkLater();
        return;
      }
      this.endpoints.failed(open.host);
      this.#reopen(open, `there was no reply within ${this.settings.timeout} ms`, TOLERATED_FAILURES);
    });
  }
}

/** Ends the stream before cancelling it. In the other order, etcd3 closes all connections to the member. */
function hangUp(stream: EtcdStream<unknown>): void {
  stream.on('error', () => undefined);
  stream.end();
  stream.cancel();
}
