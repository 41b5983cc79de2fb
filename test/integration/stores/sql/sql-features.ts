import { randomUUID } from 'node:crypto';
import { expect } from '@jest/globals';
import type { LockStore, RecordStore } from '../../../../lib/core/contract/index.js';
import { detailOf, LockErrorCode } from '../../../../lib/core/errors/index.js';
import type { DataLossOptions } from '../../../../lib/stores/common/data-loss.js';
import { take } from '../../../support/stores/requests.js';

/** One user of tables, connected as some role. */
export interface Feature {
  /** The warnings of its store so far. */
  readonly warnings: readonly string[];
  /** Runs the checks of the start-up. A feature without one is used instead. */
  start(): Promise<unknown>;
  use(): Promise<unknown>;
  close(): Promise<unknown>;
}

export async function startAndUse(feature: Feature): Promise<Feature> {
  await feature.start();
  await feature.use();
  return feature;
}

function warningsOf(store: LockStore | RecordStore): readonly string[] {
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  return warnings;
}

/** Matches the warning of a store that has recreated an object. */
export function recreated(name: string): unknown {
  return expect.stringMatching(new RegExp(`has recreated .*${name}.*schema tool`));
}

/** Expects that a running store grants nothing from an empty table, until another instance has created one. */
export async function expectDropRefused(
  start: (options?: DataLossOptions) => Promise<Feature>,
  drop: () => unknown,
): Promise<void> {
  const running = await start();
  await drop();
  for (let call = 0; call < 2; call += 1) {
    await expect(running.use()).rejects.toMatchObject({
      code: LockErrorCode.Store,
      message: expect.stringMatching(/disappeared .* (granted|run) again.*restart an instance.*allowDataLoss/),
    });
  }
  const accepting = await start({ allowDataLoss: true });
  await running.use();
  await drop();
  await accepting.use();
  expect(accepting.warnings).toEqual([expect.stringMatching(/has recreated .* (granted|run) again/)]);
}

export function locks(store: LockStore): Feature {
  return {
    warnings: warningsOf(store),
    start: () => store.open(),
    use: async () => expect(await (await take(store, randomUUID())).release()).toBe(true),
    close: () => store.close(),
  };
}

export function records(store: RecordStore): Feature {
  return {
    warnings: warningsOf(store),
    start: () => store.open(),
    async use() {
      const key = randomUUID();
      expect(await store.acquire(key, 'owner', 'fingerprint', 60_000)).toEqual({ state: 'acquired' });
      expect(await store.complete(key, 'owner', 1, 60_000)).toBe(true);
    },
    close: () => store.close(),
  };
}

/** Calls `work` in a transaction on a new connection. */
export function inTransaction<C extends { query(sql: string): Promise<unknown>; end(): Promise<unknown> }>(
  connect: () => Promise<C>,
  work: (tx: C, key: string) => Promise<unknown>,
): Feature {
  const use = async (): Promise<void> => {
    const tx = await connect();
    try {
      await tx.query('BEGIN');
      await work(tx, randomUUID());
      await tx.query('COMMIT');
    } finally {
      await tx.end();
    }
  };
  return { warnings: [], start: use, use, close: async () => undefined };
}

/** Returns the arguments of the `schema` command that an error advises. */
export function advisedArguments(error: unknown): string[] {
  const [, command] = /"npx nestjs-distributed-lock schema ([^"]+)"/.exec(detailOf(error)) ?? [];
  if (command === undefined) throw new Error('The error advises no command', { cause: error });
  return command.replace('ROLE', 'app').split(' ');
}
