import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { afterAll, describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { modeOf, type LockStore, type StoreHold } from '../../../lib/core/contract/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { sharedRedis } from '../../../tools/servers/redis/redis-server.js';
import { faultSeed } from '../../support/workers/seeded-random.js';

/** A caller's action: request the key in some mode, or release it. */
type Step = { readonly caller: number; readonly limit: number };

/** A model of the `LockMode` rule: the longest compatible prefix of the queue holds the key. */
class Model {
  readonly queue: Step[] = [];

  take({ caller, limit }: Step): void {
    const index = this.queue.findIndex((entry) => entry.caller === caller);
    if (index >= 0) this.queue.splice(index, 1);
    else this.queue.push({ caller, limit });
  }

  get holders(): number[] {
    let least = Infinity;
    const isShared = (step?: Step): boolean => step?.limit === Infinity;
    const blocked = this.queue.findIndex(
      (step, index) => index >= (least = Math.min(least, step.limit)) || isShared(step) !== isShared(this.queue[0]),
    );
    return this.queue.slice(0, blocked < 0 ? undefined : blocked).map(({ caller }) => caller);
  }
}

/** The callers of a store, each with at most one request for the key. */
class Callers {
  readonly #requests = new Map<number, { controller: AbortController; hold?: StoreHold; done: Promise<unknown> }>();

  constructor(
    private readonly store: LockStore,
    private readonly key: string,
  ) {}

  async take({ caller, limit }: Step): Promise<void> {
    const known = this.#requests.get(caller);
    if (known) {
      this.#requests.delete(caller);
      known.controller.abort(new Error('left'));
      await known.done;
      await known.hold?.release();
      return;
    }
    const controller = new AbortController();
    const owner = randomUUID().replaceAll('-', '');
    const { key, store } = this;
    let queued = (): void => undefined;
    const status = new Promise<void>((resolve) => (queued = resolve));
    const mode = modeOf(limit);
    const asked = { key, owner, label: String(caller), mode, ttl: 60_000, wait: true, signal: controller.signal };
    const request = {
      controller,
      done: Promise.resolve() as Promise<unknown>,
      hold: undefined as StoreHold | undefined,
    };
    request.done = store.acquire({ ...asked, onStatus: queued }).then(
      (result) => (request.hold = result.acquired ? result.hold : undefined),
      () => store.abandon(key, owner),
    );
    this.#requests.set(caller, request as never);
    await Promise.race([status, request.done]);
  }

  get holders(): number[] {
    return [...this.#requests].filter(([, { hold }]) => hold).map(([caller]) => caller);
  }

  async end(): Promise<void> {
    for (const caller of [...this.#requests.keys()].reverse()) await this.take({ caller, limit: 1 });
  }
}

const server = hasServer('redis') ? await sharedRedis() : undefined;
const folder = mkdtempSync(join(tmpdir(), 'lock-modes-'));
const stores: Readonly<Record<string, LockStore>> = {
  memory: memoryStore(),
  ...(server && { redis: redisStore({ url: server.url, commandTimeout: '10s', reservationTtl: '10s' }) }),
  sqlite: sqliteStore({ filename: join(folder, 'locks.db'), commandTimeout: '10s' }),
};
afterAll(async () => {
  await Promise.all(Object.values(stores).map((store) => store.close()));
  rmSync(folder, { recursive: true });
  await server?.stop();
});

const steps = fc.array(
  fc.record({ caller: fc.integer({ min: 0, max: 6 }), limit: fc.constantFrom(1, 2, 3, 5, Infinity) }),
  { minLength: 5, maxLength: 25 },
);

describe('a queue of mixed modes grants the key as the model predicts', () => {
  test.each(Object.entries(stores))('%s', async (name, store) => {
    await store.open();
    const property = fc.property(steps, async (sequence) => {
      const [model, callers] = [new Model(), new Callers(store, randomUUID())];
      for (const step of sequence) {
        model.take(step);
        await callers.take(step);
        const wanted = model.holders.toSorted();
        const end = performance.now() + 15_000;
        // A release lets others in a moment later.
        while (String(callers.holders.toSorted()) !== String(wanted) && performance.now() < end) await setImmediate();
        expect(callers.holders.toSorted()).toEqual(wanted);
      }
      await callers.end();
    });
    await fc.assert(property, { seed: faultSeed(), numRuns: name === 'memory' ? 200 : 25 });
  });
});
