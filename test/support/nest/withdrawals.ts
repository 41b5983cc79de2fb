import { Inject, Injectable, type ModuleMetadata } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { Idempotent, IdempotencyModule } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { silent } from '../fakes/silent-logger.js';
import { Gate, until } from '../time.js';
import { lockModule } from './application.js';

export const ONCE = ['paid', 'Insufficient funds'];

/** An account of 100. Each withdrawal is a new row, so that no row lock or write conflict of the database helps. */
export interface Ledger<Tx = never> {
  count(tx: Tx, id: string): Promise<number>;
  insert(tx: Tx, id: string): Promise<unknown>;
}

/** Returns the ledger in the table `counter`, for a library's way to run a statement. */
export const sqlLedger =
  (address: () => { readonly schema?: string }) =>
  <Tx>(query: (tx: Tx, text: string) => Promise<unknown[]>): Ledger<Tx> => {
    const table = (): string => [address().schema ?? [], 'counter'].flat().join('.');
    return {
      count: async (tx, id) => (await query(tx, `SELECT id FROM ${table()} WHERE id LIKE '${id}%'`)).length,
      insert: (tx, id) =>
        query(tx, `INSERT INTO ${table()} (id, value) VALUES ('${id}${crypto.randomUUID().slice(0, 8)}', 60)`),
    };
  };

@Injectable()
export class Accounts {
  constructor(@Inject('ledger') readonly ledger: Ledger<unknown>) {}

  /** Withdraws 60. */
  @DistributedLock('account:<id>')
  withdraw(tx: unknown, id: string): Promise<string> {
    return this.unlocked(tx, id);
  }

  @DistributedLock('account:<id>', { ignoreTransaction: true })
  withdrawIgnoring(tx: unknown, id: string): Promise<string> {
    return this.unlocked(tx, id);
  }

  @Idempotent('withdraw:<id>', { fingerprint: () => null })
  withdrawOnce(tx: unknown, id: string): Promise<string> {
    return this.unlocked(tx, id);
  }

  async unlocked(tx: unknown, id: string): Promise<string> {
    if ((await this.ledger.count(tx, id)) > 0) return 'Insufficient funds';
    await this.ledger.insert(tx, id);
    return 'paid';
  }
}

/** Compiles an application with {@link Accounts}. */
export function compileBank(
  ledger: Ledger,
  { imports = [], providers = [], controllers = [] }: ModuleMetadata,
  options: Partial<LockModuleOptions> = {},
): Promise<TestingModule> {
  return Test.createTestingModule({
    imports: [lockModule(options), IdempotencyModule.forRoot({ records: memoryRecords() }), ...imports],
    controllers,
    providers: [Accounts, { provide: 'ledger', useValue: ledger }, ...providers],
  })
    .setLogger(silent)
    .compile();
}

/**
 * Runs two withdrawals from one account. The first pauses before its commit, until the second waits or has ended.
 *
 * @param checkout awaits `beforeCommit()` in its transaction, after the locked call
 */
export async function race(
  app: TestingModule,
  checkout: (id: string, beforeCommit: () => Promise<void>) => Promise<string>,
): Promise<string[]> {
  const [id, gate] = [crypto.randomUUID(), new Gate()];
  const first = checkout(id, () => gate.pass());
  await Promise.race([gate.reached, first]);
  let hasEnded = false;
  const second = checkout(id, async () => undefined).finally(() => (hasEnded = true));
  second.catch(() => undefined);
  const locks = app.get(LockService);
  await until(async () => hasEnded || (await locks.inspect(`account:${id}`))?.localWaiters === 1);
  gate.open();
  const outcomes = await Promise.all([first, second]);
  if ((await locks.inspect(`account:${id}`)) !== undefined) throw new Error('the key is still held');
  return outcomes;
}
