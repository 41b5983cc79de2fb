import { randomUUID } from 'node:crypto';
import { expect } from '@jest/globals';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { detailOf } from '../../../lib/core/errors/index.js';
import { take } from '../../support/stores/requests.js';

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
export function recreated(feature: string, name: string): unknown {
  const consequence = feature === 'locks' ? 'granted to a second holder' : 'can run again';
  return expect.stringMatching(new RegExp(`has recreated .*${name}.*${consequence}.*schema tool`));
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
