import { keepAliveUntil } from '../../utils/keep-alive.js';
import type { LockStore, StoreGuarantees } from '../contract/index.js';
import { LockOptionsError } from '../errors/index.js';
import type { ResolvedLockOptions } from '../options/index.js';
import { LockEventHub } from './lock.events.js';

/** Stores of applications that have ended. */
const closed = new WeakSet<LockStore>();

/** One store under its name in the module, opened once, and again after an opening that failed. */
export class Backend {
  isOpen = false;
  /** Why it could not be opened so far, as reported by the store. */
  trouble: unknown;
  #hasWarnedOfMinHold = false;
  #opening: Promise<void> | undefined;

  constructor(
    readonly name: string,
    readonly store: LockStore,
    private readonly events = new LockEventHub(),
  ) {
    if (!store.modes.includes('exclusive')) {
      throw new LockOptionsError(`The store "${name}" (${store.name}) has no exclusive mode.`);
    }
    store.onWarning = (warning) => this.events.emit('storeWarning', { store: name, warning });
  }

  /** The message that the store failed, and why. */
  failure(cause: unknown): string {
    const reason = cause instanceof Error ? cause.message : String(cause);
    return `the store "${this.name}" (${this.store.name}) failed: ${reason}`;
  }

  /** Warns, once, if the store cannot keep a key for `minHold` after this process has ended. */
  checkMinHold({ minHold, enabled }: ResolvedLockOptions, place: string): void {
    if (minHold === 0 || !enabled || this.#hasWarnedOfMinHold) return;
    const { expiry } = this.store.guarantees;
    if (expiry === 'lease') return;
    this.#hasWarnedOfMinHold = true;
    const warning =
      `${place} has a minHold of ${minHold} ms, but these ${this.store.name} locks end with their ${expiry}. If this process stops sooner, ` +
      "the key is free early and the work can run again. Use a store with leases, such as redisStore() or an SQL store in mode 'table'.";
    this.events.emit('storeWarning', { store: this.name, warning });
  }

  open(): Promise<void> {
    this.#opening ??= keepAliveUntil(this.store.open((cause) => (this.trouble = cause))).then(
      () => {
        this.isOpen = true;
        this.trouble = undefined;
        const { name: backend, description, guarantees, warnings = [] } = this.store;
        this.events.emit('storeOpened', { store: this.name, backend, description, guarantees });
        for (const warning of warnings) this.events.emit('storeWarning', { store: this.name, warning });
      },
      (error: unknown) => {
        this.#opening = undefined;
        if (!closed.has(this.store)) throw error;
        throw new LockOptionsError(
          `The store "${this.name}" (${this.store.name}) was closed with an earlier application of this process. Make a new one for each, as tests ` +
            'need it: LockModule.forRootAsync({ useFactory: () => ({ store: … }) }).',
          error,
        );
      },
    );
    return this.#opening;
  }

  async close(): Promise<void> {
    closed.add(this.store);
    await this.store.close();
  }
}

const OR_FENCING =
  "; or let the resource check the lock's fencing token (nestjs-distributed-lock/fencing), and say " +
  "guarantee: 'efficiency' here";

/** @throws LockOptionsError when the store does not have the mode, or cannot give `correctness` alone: with the reasons and the choices */
export function requireSupport(
  { name, store }: { readonly name: string; readonly store: LockStore },
  { guarantee, mode }: Pick<ResolvedLockOptions, 'guarantee' | 'mode'>,
  place: string,
): void {
  if (!store.modes.includes(mode.kind)) {
    const asked = mode.kind === 'permits' ? `permits is ${mode.limit}` : `mode is '${mode.kind}'`;
    throw new LockOptionsError(
      `${place}: ${asked}, but the store "${name}" (${store.name}) has only: ${store.modes.join(', ')}. ` +
        "Use a store that has it, such as redisStore(), or postgresStore() in mode 'table'; or an exclusive lock.",
    );
  }
  if (guarantee === 'efficiency') return;
  const reasons = shortcomings(store.guarantees);
  if (reasons.length === 0) return;
  const fencing = store.guarantees.fencing === 'none' ? '' : OR_FENCING;
  throw new LockOptionsError(
    `${place}: guarantee is 'correctness', which the store "${name}" (${store.name}) cannot give alone: ${reasons.join('; ')}. ` +
      `Use a store that can, such as etcdStore() or zookeeperStore()${fencing}.`,
  );
}

function shortcomings({ reach, ownership, survivesFailover, fencing }: StoreGuarantees): string[] {
  const reasons: string[] = [];
  if (reach === 'host') reasons.push('it excludes the processes of one host only');
  else if (reach !== 'network') reasons.push(`it excludes nobody outside of this ${reach}`);
  if (!ownership) reasons.push('it does not compare owners');
  if (reach === 'network' && !survivesFailover) reasons.push('a failover may forget a lock that it has granted');
  if (fencing === 'none') reasons.push('it gives no fencing tokens, so nothing stops a holder that was paused');
  return reasons;
}
