// One process of a fault test: takes and releases locks as its parent asks, and writes down what happens.
import 'reflect-metadata';
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { EXCLUSIVE, modeOf, SHARED, type LockMode } from '../../../lib/core/contract/index.js';
import { DEFAULT_HAND_OFF } from '../../../lib/core/engine/hand-off.js';
import { LockEngine } from '../../../lib/core/engine/lock.engine.js';
import { LockRuntime } from '../../../lib/core/lock.runtime.js';
import type { Hold } from '../../../lib/core/engine/hold.js';
import { isLockError, LockService, type Lock } from '../../../lib/index.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import type { HistoryEvent } from '../../../lib/testing/index.js';
import { answerCalls } from './answer-calls.js';
import { openStore, type HammerOptions, type WorkerConfig, type WorkerReport } from './fault-worker.config.js';

const config = JSON.parse(process.argv[2]!) as WorkerConfig;
const label = `worker:${process.pid}`;
const stores = new Map([['default', await openStore(config.store)]]);
const engine = new LockEngine({ stores, label, handOff: DEFAULT_HAND_OFF });
const backend = engine.backend('default', 'worker');
const file = openSync(config.history, 'a');

const NEVER = { maxHold: Infinity, minHold: 0, maxWaiters: Infinity, handOff: true, renew: true };
// What performance.now() has to be given to become process.hrtime(): both run on the host's monotonic clock.
const origin = Number(process.hrtime.bigint()) - performance.now() * 1e6;

function write(
  type: HistoryEvent['type'],
  caller: string,
  hold: Pick<Hold, 'key' | 'fencingToken'>,
  certainUntil: number,
  { limit }: LockMode = EXCLUSIVE,
): void {
  const event = {
    // JSON has no Infinity.
    ...(limit === 1 ? {} : { limit: Number.isFinite(limit) ? limit : Number.MAX_SAFE_INTEGER }),
    process: caller,
    key: hold.key,
    token: String(hold.fencingToken),
    type,
    at: String(process.hrtime.bigint()),
    validUntil: String(Math.round(certainUntil * 1e6 + origin)),
  };
  writeSync(file, `${JSON.stringify(event)}\n`);
}

/**
 * Until when a hold is certain, or `before` once it has ended. One look, with the time taken first: a process may be stopped between two looks,
 * and what it sees after that is about another time.
 */
function certainty(hold: Pick<Hold, 'remaining'>, before: number): number {
  const now = performance.now();
  const left = hold.remaining();
  return left > 0 ? now + left : before;
}

let hammering = true;
let report = { holds: 0, waits: [] as number[], lost: 0, contended: 0, unavailable: 0 };

async function hammer(options: HammerOptions, caller: string): Promise<void> {
  const { keys, ttl, wait, pause } = options;
  while (hammering) {
    const key = keys[Math.floor(Math.random() * keys.length)]!;
    const asked = performance.now();
    const mode = wantedMode(options.limits?.[Math.floor(Math.random() * options.limits.length)]);
    try {
      const hold = await engine.acquire(backend, { ...NEVER, key, mode, ttl, wait });
      await work(hold, asked, options, caller, mode);
    } catch (error) {
      if (isLockError(error, 'LOCK_CONTENDED')) report.contended += 1;
      else if (isLockError(error, 'LOCK_UNAVAILABLE')) report.unavailable += 1;
      else if (!isLockError(error, 'LOCK_SHUTDOWN')) throw error;
    }
    if (pause > 0) await sleep(Math.random() * pause);
  }
}

function wantedMode(limit = 1): LockMode {
  return limit === 0 ? SHARED : modeOf(limit);
}

async function work(hold: Hold, asked: number, options: HammerOptions, caller: string, mode: LockMode): Promise<void> {
  const {
    hold: [shortest, longest],
    longHolds = 0,
    ttl,
  } = options;
  report.holds += 1;
  report.waits.push(performance.now() - asked);
  let certainUntil = certainty(hold, performance.now());
  write('acquired', caller, hold, certainUntil, mode);
  const duration = Math.random() < longHolds ? 1.5 * ttl : shortest + Math.random() * (longest - shortest);
  const end = performance.now() + duration;
  // Believes what the lock says, and nothing else.
  while (hold.held && performance.now() < end) {
    certainUntil = certainty(hold, certainUntil);
    await sleep(Math.min(5, Math.max(1, end - performance.now())));
  }
  if (!hold.held) report.lost += 1;
  certainUntil = certainty(hold, certainUntil);
  write(hold.held ? 'released' : 'lost', caller, hold, certainUntil);
  await hold.release();
}

let single: Hold | undefined;
const callers: Promise<void>[] = [];

let steppingDown = false;

async function campaign(key: string, ttl: number): Promise<void> {
  const locks = new LockService(new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default' }));
  const caller = `${process.pid}:leader`;
  const lead = async (lock: Lock): Promise<void> => {
    let certainUntil = certainty(lock, performance.now());
    write('acquired', caller, lock, certainUntil);
    steppingDown = !hammering;
    while (!lock.signal.aborted && !steppingDown) {
      // What was known before a pause counts, and not when the process could write down that it was over.
      certainUntil = certainty(lock, certainUntil);
      await sleep(1);
    }
    write(lock.held ? 'released' : 'lost', caller, lock, certainUntil);
  };
  while (hammering) {
    await locks.campaign(key, { ttl }, lead).catch((error: unknown) => {
      if (!isLockError(error)) throw error;
    });
  }
}

const commands = {
  /** Takes part in an election, again and again. */
  async campaign(key: string, ttl: number) {
    callers.push(campaign(key, ttl));
  },

  async stepDown() {
    steppingDown = true;
  },

  async hammer(options: HammerOptions) {
    for (let caller = 0; caller < options.callers; caller += 1) {
      callers.push(hammer(options, `${process.pid}:${caller}`));
    }
  },

  /** Forgets what was counted until now. */
  async reset() {
    report = { holds: 0, waits: [], lost: 0, contended: 0, unavailable: 0 };
  },

  report: async (): Promise<WorkerReport> => report,

  async stop() {
    hammering = false;
    steppingDown = true;
    await Promise.all(callers);
    await engine.close(1_000);
  },

  async acquire(key: string, ttl: number) {
    single = await engine.acquire(backend, { ...NEVER, key, ttl, wait: 10_000 });
  },

  /** Suspends this process, and reports what it sees after SIGCONT, before any timer has run. */
  async suspendWhileHolding() {
    const heldBefore = single!.held;
    process.kill(process.pid, 'SIGSTOP');
    const heldAfter = single!.held;
    return { heldBefore, heldAfter, released: await single!.release() };
  },
};

// Not opened: a worker may start while its store cannot be reached, and connects at its first use.
answerCalls(commands);
