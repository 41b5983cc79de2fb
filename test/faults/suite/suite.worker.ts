// One process of the application under test. An unexpected error ends it, and so fails the run.
import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService, type StoreGuarantees } from '../../../lib/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';
import { SeededRandom } from '../../support/workers/seeded-random.js';
import { Counters } from './counters.js';
import { HistoryFile } from './history.js';
import { createStore, type StoreConfig } from './stores.js';
import { Client, isSupported, type Workload } from './workloads.js';

export interface WorkerConfig {
  readonly name: string;
  readonly store: StoreConfig;
  readonly seed: number;
  readonly history: Pick<HistoryFile, 'path' | 'origin'>;
  readonly workloads: readonly Workload[];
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
const store = await createStore(config.store);
// A process may start before the store has recovered from a fault.
const module = LockModule.forRoot({ store, lazyConnect: true, ...config.locks });
const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
const client = new Client({
  worker: config.name,
  locks: app.get(LockService),
  history: new HistoryFile(config.history.path, config.history.origin),
  random: new SeededRandom(config.seed),
  counters: config.countersUrl === undefined ? undefined : new Counters(config.countersUrl),
});

const commands = {
  async start(): Promise<Capabilities> {
    const workloads = config.workloads.filter((workload) => isSupported(workload, store));
    void client.run(workloads);
    return { guarantees: store.guarantees, workloads };
  },
};
answerCalls(commands);
