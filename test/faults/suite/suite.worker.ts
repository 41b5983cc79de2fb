// One process of the application under test. An unexpected error ends it, and so fails the run.
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { LockModule, LockService, type StoreGuarantees } from '../../../lib/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';
import { SeededRandom } from '../../support/workers/seeded-random.js';
import { Arrivals } from './arrivals.js';
import { Counters } from './counters.js';
import { HistoryFile } from './history.js';
import { createRecords, createStore, type StoreConfig } from './stores.js';
import { Client, isSupported, type Workload } from './workloads.js';

export interface WorkerConfig {
  readonly name: string;
  readonly store: StoreConfig;
  readonly seed: number;
  readonly history: Pick<HistoryFile, 'path' | 'origin'>;
  readonly workloads: readonly Workload[];
  /** Adds the open-loop workload, with this many calls a second. */
  readonly rate?: number | undefined;
  /** The defaults of the module, in ms. */
  readonly locks: { readonly ttl: number; readonly wait: number };
  readonly countersUrl?: string | undefined;
}

export interface Capabilities {
  readonly guarantees: StoreGuarantees;
  /** The workloads that the store supports. */
  readonly workloads: readonly Workload[];
}

export type Commands = typeof commands;

const config = JSON.parse(process.argv[2]!) as WorkerConfig;
const store = await createStore(config.store, config.rate === undefined);
// A process may start before the store has recovered from a fault.
const module = LockModule.forRoot({ store, lazyConnect: true, ...config.locks });
const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
const records = config.rate === undefined ? undefined : await createRecords(config.store);
const recordsApp =
  records && (await NestFactory.createApplicationContext(IdempotencyModule.forRoot({ records }), { logger: false }));
const options = {
  worker: config.name,
  locks: app.get(LockService),
  history: new HistoryFile(config.history.path, config.history.origin),
  random: new SeededRandom(config.seed),
  counters: config.countersUrl === undefined ? undefined : new Counters(config.countersUrl),
  records: recordsApp?.get(IdempotencyService),
};

const commands = {
  async start(): Promise<Capabilities> {
    const workloads = config.workloads.filter((workload) => isSupported(workload, store));
    void new Client(options).run(workloads);
    if (config.rate !== undefined) void new Arrivals(options).run(config.rate);
    return { guarantees: store.guarantees, workloads };
  },
};
answerCalls(commands);
