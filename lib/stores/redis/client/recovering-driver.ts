import { systemClock, type Timer } from '../../../core/contract/index.js';
import { within } from '../../../core/deadline.js';
import {
  pingMasters,
  reconnectDelay,
  type ConnectionListener,
  type Receive,
  type RedisDriver,
  type RedisNode,
  type Subscriber,
} from './redis-driver.js';
import { isMoved, isReplica, isTimeout } from './redis-errors.js';
import { Readiness } from './redis-readiness.js';

/** After a timeout, a connection must reply to a PING within this time, or another is opened. */
const PING_GRACE_MS = 200;
/** Limits the rate of new connections while the address still leads to a replica. */
const MIN_REPLACEMENT_INTERVAL_MS = 250;

export interface RecoverySettings {
  readonly connectTimeout: number;
}

/**
 * Replaces a connection that is open but unusable, because its server was demoted or the network drops its packets.
 * Clients reconnect only when a socket closes, which may never happen. The old connection stays in use until the new
 * one has replied, so a slow server causes no replacement.
 */
export class RecoveringDriver implements RedisDriver {
  clustered: boolean;
  readonly ordered: boolean;
  onReplaced: (() => void) | undefined;

  #current: RedisDriver;
  #candidate: RedisDriver | undefined;
  /** Each listener, with the function that removes it from the current connection. */
  readonly #listeners = new Map<ConnectionListener, () => void>();
  readonly #awaitingReplacement: ((isReplaced: boolean) => void)[] = [];
  #isReplacing = false;
  #replacedAt = -Infinity;
  #retryTimer: Timer | undefined;
  #handshakeTimer: Timer | undefined;
  #isDestroyed = false;

  constructor(
    private readonly create: () => RedisDriver,
    private readonly settings: RecoverySettings,
  ) {
    this.#current = create();
    this.clustered = this.#current.clustered;
    this.ordered = this.#current.ordered;
  }

  get ready(): boolean {
    return this.#current.ready;
  }

  get ended(): boolean {
    return this.#current.ended;
  }

  get status(): string {
    return this.#current.status;
  }

  get address(): string {
    return this.#current.address;
  }

  get database(): number | undefined {
    return this.#current.database;
  }

  get silenceHint(): string | undefined {
    return this.#current.silenceHint;
  }

  get keyPrefix(): string | undefined {
    return this.#current.keyPrefix;
  }

  start(): void {
    if (this.#isDestroyed) return;
    const current = this.#current;
    current.start();
    // The connect timeout of a client does not cover its handshake.
    this.#handshakeTimer ??= systemClock.after(this.settings.connectTimeout, () => {
      this.#handshakeTimer = undefined;
      if (current === this.#current && !current.ready) this.#replace(0, () => !current.ready);
    });
  }

  listen(listener: ConnectionListener): () => void {
    this.#listeners.set(listener, this.#current.listen(listener));
    return () => {
      this.#listeners.get(listener)?.();
      this.#listeners.delete(listener);
    };
  }

  evalsha(sha: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.#current.evalsha(sha, keys, args);
  }

  eval(source: string, keys: readonly string[], args: readonly string[]): Promise<unknown> {
    return this.#current.eval(source, keys, args);
  }

  node(key: string, prefix?: string): Promise<RedisNode> {
    return this.#current.node(key, prefix);
  }

  nodeAddress(key: string): string | undefined {
    return this.#current.nodeAddress?.(key);
  }

  masters(): Promise<RedisNode[]> {
    return this.#current.masters();
  }

  relocate(key: string): void {
    this.#current.relocate?.(key);
  }

  subscriber(receive: Receive): Subscriber {
    return this.#current.subscriber(receive);
  }

  reportTimeout(): void {
    const current = this.#current;
    if (!this.#canReplace || !current.ready) return;
    let isSilent = true;
    pingMasters(current).then(
      () => (isSilent = false),
      // A client whose socket has closed reconnects by itself. A cluster client even stays ready meanwhile.
      (error: unknown) => (isSilent = current.ready && isTimeout(error)),
    );
    this.#replace(PING_GRACE_MS, () => isSilent);
  }

  reportError(error: unknown, start: number): void {
    // The error belongs to the previous connection.
    if (start < this.#replacedAt) return;
    // A Sentinel or Cluster client finds the new primary by itself.
    if (!this.ordered) return;
    // A demoted node of a cluster redirects to its successor.
    if (!isReplica(error) && !(this.clustered && isMoved(error))) return;
    this.#replace(Math.max(0, this.#replacedAt + MIN_REPLACEMENT_INTERVAL_MS - systemClock.now()), () => true);
  }

  replacement(): Promise<boolean> | undefined {
    if (!this.#isReplacing || this.#isDestroyed) return undefined;
    return new Promise((resolve) => this.#awaitingReplacement.push(resolve));
  }

  async quit(): Promise<unknown> {
    return this.#current.quit();
  }

  destroy(): void {
    this.#isDestroyed = true;
    this.#retryTimer?.cancel();
    this.#handshakeTimer?.cancel();
    if (this.#candidate) discard(this.#candidate);
    discard(this.#current);
    this.#endAttempt(false);
  }

  get #canReplace(): boolean {
    return !this.#isReplacing && !this.#isDestroyed;
  }

  /** Opens new connections until one works or none is needed. */
  #replace(delay: number, isNeeded: () => boolean, attempt = 1): void {
    if (!this.#canReplace) return;
    this.#isReplacing = true;
    const tryOnce = async (): Promise<void> => {
      const old = this.#current;
      const candidate = isNeeded() ? await this.#connect() : undefined;
      this.#isReplacing = false;
      if (this.#isDestroyed || !isNeeded()) {
        if (candidate) discard(candidate);
      } else if (candidate) this.#switchTo(candidate);
      else this.#replace(reconnectDelay(attempt), isNeeded, attempt + 1);
      this.#endAttempt(this.#current !== old);
    };
    this.#retryTimer = systemClock.after(delay, () => void tryOnce());
  }

  #endAttempt(isReplaced: boolean): void {
    for (const resolve of this.#awaitingReplacement.splice(0)) resolve(isReplaced);
  }

  async #connect(): Promise<RedisDriver | undefined> {
    const { connectTimeout: timeout } = this.settings;
    try {
      const candidate = (this.#candidate = this.create());
      const readiness = new Readiness(candidate);
      await readiness.wait({ timeout }).finally(() => readiness.close());
      await within(pingMasters(candidate), timeout, 'PING');
      return candidate;
    } catch {
      // Requests report the outage.
      if (this.#candidate) discard(this.#candidate);
      return undefined;
    } finally {
      this.#candidate = undefined;
    }
  }

  #switchTo(next: RedisDriver): void {
    const old = this.#current;
    this.#current = next;
    this.#replacedAt = systemClock.now();
    for (const [listener, unlisten] of this.#listeners) {
      unlisten();
      this.#listeners.set(listener, next.listen(listener));
    }
    for (const listener of [...this.#listeners.keys()]) listener.ready();
    this.onReplaced?.();
    discard(old);
  }
}

function discard(driver: RedisDriver): void {
  if (!driver.ended) driver.destroy();
}
