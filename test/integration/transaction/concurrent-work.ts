import { describe, expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import { randomUUID } from 'node:crypto';
import { LockContendedError, LockErrorCode } from '../../../lib/core/errors/index.js';
import {
  lockInTransaction,
  onceInTransaction,
  type SqlAdapter,
  type SqlClient,
  type TransactionLockOptions,
} from '../../../lib/transaction/index.js';

/** A connection of the driver. */
export interface Connection {
  /** Returns what the application passes to a call. */
  tx(): SqlClient;
  sql(text: string): Promise<Record<string, unknown>[]>;
}

interface Database {
  /** The table `counter`, and those of both transaction features, must exist. */
  connect(): Promise<Connection>;
  readonly modes: readonly NonNullable<TransactionLockOptions['mode']>[];
  readonly runs: number;
}

/** Another transaction holds this key, as a lock and as a record. */
const HELD = 'held';

/** Defines the tests of concurrent branches in one transaction, as `Promise.all()` creates them. */
export function concurrentWork(name: string, { connect, modes, runs }: Database): void {
  const key = fc.constantFrom('a', 'b', 'c', HELD);
  const wait = fc.constantFrom(0, 20);
  const write = fc.record({ kind: fc.constant('write' as const) });
  const lock = fc.record({
    kind: fc.constant('lock' as const),
    key,
    options: fc.record({ wait, mode: fc.constantFrom(...modes), fencing: fc.boolean() }),
  });
  const once = fc.record({
    kind: fc.constant('once' as const),
    key,
    options: fc.record({ wait }),
    body: fc.array(fc.oneof(write, lock), { maxLength: 2 }),
  });
  const step = fc.oneof(write, lock, once);
  type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;
  const branches = fc.array(fc.array(step, { minLength: 1, maxLength: 4 }), { minLength: 2, maxLength: 4 });

  const insert = ({ sql }: Connection, id: string) => sql(`INSERT INTO counter (id, value) VALUES ('${id}', 1)`);
  const rowsOf = async ({ sql }: Connection, prefix: string) =>
    (await sql(`SELECT id FROM counter WHERE id LIKE '${prefix}%'`)).map(({ id }) => id).sort();

  describe(`concurrent work in one transaction, ${name}`, () => {
    it('commits every write and record that succeeded, and holds every lock until then', async () => {
      const [mine, other] = [await connect(), await connect()];

      async function check(plan: readonly (readonly Step[])[]): Promise<void> {
        const run = randomUUID();
        const written: string[] = [];
        const recorded: string[] = [];
        const locked: [string, TransactionLockOptions][] = [];

        async function perform(step: Step): Promise<void> {
          if (step.kind === 'write') {
            const id = `${run}:${written.length}`;
            written.push(id);
            await insert(mine, id);
            return;
          }
          const key = `${run}:${step.key}`;
          const call: Promise<unknown> =
            step.kind === 'lock'
              ? lockInTransaction(mine.tx(), key, step.options).then(() => locked.push([key, step.options]))
              : onceInTransaction(mine.tx(), key, step.options, async () => {
                  await inOrder(step.body);
                  recorded.push(key);
                });
          if (step.key !== HELD) await call;
          else await expect(call).rejects.toMatchObject({ code: LockErrorCode.Contended });
        }
        async function inOrder(steps: readonly Step[]): Promise<void> {
          for (const each of steps) await perform(each);
        }

        for (const { sql } of [other, mine]) await sql('BEGIN');
        for (const mode of modes) await lockInTransaction(other.tx(), `${run}:${HELD}`, { mode });
        await onceInTransaction(other.tx(), `${run}:${HELD}`, () => undefined);

        const outcomes = await Promise.allSettled(plan.map(inOrder));
        expect(outcomes.filter(({ status }) => status === 'rejected')).toEqual([]);
        for (const [key, { mode }] of new Map(locked.map((each) => [`${each[0]} ${each[1].mode}`, each])).values()) {
          await expect(lockInTransaction(other.tx(), key, { mode, wait: 0 })).rejects.toThrow(LockContendedError);
        }
        await mine.sql('COMMIT');
        await other.sql('ROLLBACK');

        expect(await rowsOf(other, run)).toEqual(written.sort());
        expect(recorded).toEqual([...new Set(recorded)]);
        await other.sql('BEGIN');
        for (const key of recorded) expect(await onceInTransaction(other.tx(), key, () => 1)).toEqual({ first: false });
      }

      const rollBack = () => Promise.all([mine.sql('ROLLBACK'), other.sql('ROLLBACK')]);
      await fc.assert(
        fc.property(branches, (plan) => check(plan).finally(rollBack)),
        { numRuns: runs, seed: Number(process.env['FAULT_SEED'] ?? 1) },
      );
    }, 240_000);
  });
}

/** Defines the test of the branches that a rollback leaves behind. `tx()` must always return the same object. */
export function abandonedWork(connect: () => Promise<Connection>): void {
  it.each([
    ['lockInTransaction()', ['lock', 'lock', 'lock', 'lock', 'lock']],
    ['onceInTransaction()', ['once', 'once', 'once', 'once', 'once']],
    ['both', ['once', 'lock', 'once', 'lock', 'once']],
  ])('does not continue queued calls of %s in the next transaction on the connection', async (_, kinds) => {
    const [mine, other] = [await connect(), await connect()];
    const run = randomUUID();
    const continued: number[] = [];
    const call = (tx: SqlClient, item: number, next: () => unknown) =>
      kinds[item] === 'lock'
        ? lockInTransaction(tx, `${run}:${item}`, { wait: 50 }).then(next)
        : onceInTransaction(tx, `${run}:${item}`, { wait: 50 }, next);
    for (const { sql } of [other, mine]) await sql('BEGIN');
    await call(other.tx(), 0, () => undefined);

    let isRolledBack = false;
    const branches = kinds.map((_kind, item) => call(mine.tx(), item, () => isRolledBack && continued.push(item)));
    await expect(Promise.all(branches)).rejects.toThrow(LockContendedError);
    // What a pool does when another request is waiting for the connection.
    isRolledBack = true;
    await mine.sql('ROLLBACK');
    await mine.sql('BEGIN');
    await call(mine.tx(), 4, () => undefined);
    await Promise.allSettled(branches);
    await Promise.all([mine.sql('COMMIT'), other.sql('COMMIT')]);
    expect(continued).toEqual([]);
  });
}

/** mysql2 returns the count in place of the rows. No call reads it on PostgreSQL. */
const affectedRows = (result: object): number => Number(Reflect.get(result, 'affectedRows') ?? 0);

/** Defines the test of a call between whose statements the application ends the transaction, or a part of it. */
export function interruptedWork(dialect: SqlAdapter['dialect'], { connect, modes }: Omit<Database, 'runs'>): void {
  const interruptions = [['COMMIT'], ['ROLLBACK', 'BEGIN'], ['ROLLBACK TO SAVEPOINT mine']];

  it.each(modes.flatMap((mode) => interruptions.map((statements) => [mode, statements] as const)))(
    'lockInTransaction() in mode %s holds its key or fails, wherever %j interrupts it',
    async (mode, statements) => {
      const [mine, other] = [await connect(), await connect()];
      let queue: Promise<unknown> = Promise.resolve();
      let untilInterruption = Infinity;
      function query(text: string) {
        if (untilInterruption-- === 0) for (const each of statements) queue = queue.then(() => mine.sql(each));
        const rows = queue.then(() => mine.sql(text));
        queue = rows.catch(() => undefined);
        return rows;
      }
      const tx: SqlAdapter = { dialect, query, execute: (text) => query(text).then(affectedRows) };

      // The last round has no interruption.
      for (let position = 0, isLast = false; !isLast; position += 1) {
        const key = randomUUID();
        for (const { sql } of [other, mine]) await sql('BEGIN');
        untilInterruption = Infinity;
        await lockInTransaction(tx, `${key}:earlier`, { mode });
        await mine.sql('SAVEPOINT mine');
        untilInterruption = position;
        const lock = await lockInTransaction(tx, key, { mode }).catch(() => undefined);
        isLast = untilInterruption >= 0;
        try {
          if (lock || isLast)
            await expect(lockInTransaction(other.tx(), key, { mode, wait: 0 })).rejects.toThrow(LockContendedError);
        } finally {
          for (const { sql } of [other, mine]) await sql('ROLLBACK');
        }
      }
    },
  );
}
