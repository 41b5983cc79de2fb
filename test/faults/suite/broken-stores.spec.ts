// Runs the suite's workloads and verdict on deliberately broken stores. Virtual time and fixed seeds make each run
// repeat exactly.
import 'reflect-metadata';
import { afterEach, expect, jest, test } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService, type LockStore, type StoreGuarantees } from '../../../lib/index.js';
import { leaseDeadline } from '../../../lib/stores/index.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { SeededRandom } from '../../support/workers/seeded-random.js';
import type { HistoryEntry, Recorder } from './history.js';
import { judge, type Verdict } from './verdict.js';
import { Client, TTL_MS, WORKLOADS } from './workloads.js';

type Defect = 'none' | 'release without an owner check' | 'renewal recreates the key' | 'token counter resets';

const GUARANTEES: StoreGuarantees = {
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: false,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'poll',
};

class LeaseServer {
  readonly #leases = new Map<string, { readonly owner: string; readonly expiresAt: number }>();
  #token = 0n;

  constructor(private readonly defect: Defect) {}

  acquire(key: string, owner: string, ttl: number): bigint | undefined {
    if ((this.#ownerOf(key) ?? owner) !== owner) return undefined;
    this.#leases.set(key, { owner, expiresAt: performance.now() + ttl });
    return (this.#token += 1n);
  }

  renew(key: string, owner: string, ttl: number): boolean {
    if (this.#ownerOf(key) !== owner && this.defect !== 'renewal recreates the key') return false;
    this.#leases.set(key, { owner, expiresAt: performance.now() + ttl });
    return true;
  }

  release(key: string, owner: string): boolean {
    if (this.#ownerOf(key) !== owner && this.defect !== 'release without an owner check') return false;
    return this.#leases.delete(key);
  }

  abandon(key: string, owner: string): void {
    if (this.#ownerOf(key) === owner) this.#leases.delete(key);
  }

  loseData(): void {
    this.#leases.clear();
    if (this.defect === 'token counter resets') this.#token = 0n;
  }

  #ownerOf(key: string): string | undefined {
    const lease = this.#leases.get(key);
    return lease && lease.expiresAt > performance.now() ? lease.owner : undefined;
  }
}

/** @param send delivers a request to the server */
function storeOn(server: LeaseServer, send: <T>(request: () => T) => Promise<T>): LockStore {
  return {
    name: 'lease',
    modes: ['exclusive'],
    guarantees: GUARANTEES,
    async acquire({ key, owner, ttl }) {
      const validUntil = leaseDeadline(performance.now(), ttl);
      const fence = await send(() => server.acquire(key, owner, ttl));
      if (fence === undefined) return { acquired: false, holder: undefined };
      return {
        acquired: true,
        hold: { key, owner, fence, validUntil, release: () => send(() => server.release(key, owner)) },
      };
    },
    renew: (requests) =>
      Promise.all(
        requests.map(async ({ hold, ttl }) => {
          const validUntil = leaseDeadline(performance.now(), ttl);
          if (!(await send(() => server.renew(hold.key, hold.owner, ttl)))) return 'lost' as const;
          Object.assign(hold, { validUntil });
          return 'renewed' as const;
        }),
      ),
    abandon: (key, owner) => send(() => server.abandon(key, owner)),
    inspect: async () => undefined,
    forceRelease: async () => false,
    open: async () => undefined,
    close: async () => undefined,
  };
}

/** Partitions each of three processes in turn, and makes the server lose its data after every third partition. */
async function run(defect: Defect): Promise<Verdict> {
  const random = new SeededRandom(1);
  jest.spyOn(Math, 'random').mockImplementation(() => random.next());
  const server = new LeaseServer(defect);
  const entries: HistoryEntry[] = [];
  const history: Recorder = { now: () => performance.now(), record: (entry) => void entries.push(entry) };
  const workloads = WORKLOADS.filter(({ kind }) => kind === 'mutex' || kind === 'leader');

  const processes = [];
  for (const worker of ['p0', 'p1', 'p2']) {
    const link = { healed: Promise.resolve() };
    const store = storeOn(server, (request) =>
      elapse(1)
        .then(() => link.healed)
        .then(request),
    );
    // A hand-off during an overlap would issue a token below that of the other holder, and so add a second symptom.
    const root = LockModule.forRoot({ store, ttl: TTL_MS, handOff: { max: 0 } });
    const app = await NestFactory.createApplicationContext(root, { logger: false });
    const finished = new Client({ worker, locks: app.get(LockService), history, random }).run(workloads);
    processes.push({ link, app, finished });
  }

  for (let round = 0; round < 4; round += 1) {
    for (const { link } of processes) {
      await elapse(2 * TTL_MS);
      const from = history.now();
      await (link.healed = elapse(2 * TTL_MS));
      history.record({ type: 'fault', name: 'partition', from, to: history.now() });
    }
    await elapse(2 * TTL_MS);
    server.loseData();
    history.record({ type: 'fault', name: 'restart', effect: 'data loss', from: history.now(), to: history.now() });
  }
  await Promise.all(processes.flatMap(({ app, finished }) => [app.close(), finished]));
  return judge({ history: entries, guarantees: GUARANTEES });
}

useVirtualTime();
afterEach(() => void jest.restoreAllMocks());

test('passes a correct store, whose only overlaps follow a loss of data', async () => {
  const { overlaps, violations } = await run('none');
  expect(violations).toEqual([]);
  expect(overlaps).not.toEqual([]);
});

test.each<[Defect, string]>([
  ['release without an owner check', 'overlap'],
  ['renewal recreates the key', 'overlap'],
  ['token counter resets', 'token regression'],
])('catches the defect "%s" by its %ss', async (defect, symptom) => {
  const { violations } = await run(defect);
  expect(new Set(violations.map((violation) => violation.split(':')[0]))).toEqual(new Set([symptom]));
});
