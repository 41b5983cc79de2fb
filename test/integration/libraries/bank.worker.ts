// A process that transfers money between the rows of the table `account`, through a new pool for each round.
import { setTimeout as sleep } from 'node:timers/promises';
import { lockInTransaction, onceInTransaction } from '../../../lib/transaction/index.js';
import { LIBRARIES, type Address, type Opened } from '../../support/orms/libraries.mjs';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface BankConfig {
  readonly dialect: 'postgres' | 'mysql';
  readonly address: Address;
  /** The qualified name of the table. */
  readonly table: string;
}

export interface Transfer {
  readonly id: string;
  readonly from: string;
  readonly to: string;
  readonly amount: number;
  /** The call that is the first of the transaction. Each checks another table on first use. */
  readonly begins: 'lock' | 'fenced lock' | 'once';
}

const { dialect, address, table } = JSON.parse(process.argv[2]!) as BankConfig;
let library: Opened;

function transfer({ id, from, to, amount, begins }: Transfer): Promise<unknown> {
  return library.transaction(async (tx, sql) => {
    const balanceOf = async (account: string) =>
      Number((await sql(`SELECT balance FROM ${table} WHERE id = '${account}'`))[0]!['balance']);
    const move = async (): Promise<void> => {
      for (const account of [from, to].sort()) {
        // Both locks precede the first read, so MySQL's default level needs no check, which would start the snapshot.
        await lockInTransaction(tx, account, { wait: '20s', fencing: begins === 'fenced lock', ignoreSnapshot: true });
      }
      const [debited, credited] = [(await balanceOf(from)) - amount, (await balanceOf(to)) + amount];
      // Gives the other transactions time to reach their locks.
      await sleep(10);
      await sql(`UPDATE ${table} SET balance = ${debited} WHERE id = '${from}'`);
      await sql(`UPDATE ${table} SET balance = ${credited} WHERE id = '${to}'`);
    };
    await (begins === 'once' ? onceInTransaction(tx, id, move) : move());
  });
}

const commands = {
  open: async (name: string) => void (library = await LIBRARIES[dialect][name]!(address)),
  /** Runs the transfers concurrently, and closes the pool. */
  async run(transfers: readonly Transfer[]): Promise<void> {
    const running = transfers.map(transfer);
    await Promise.allSettled(running);
    await library.close();
    await Promise.all(running);
  },
};
export type BankCommands = typeof commands;

answerCalls(commands);
