import { Injectable, NotFoundException } from '@nestjs/common';
import { sql } from 'kysely';
import type { Lock } from 'nestjs-distributed-lock';
import { fencedRow } from 'nestjs-distributed-lock/fencing';
import { randomUUID } from 'node:crypto';
import { Database } from '../database/database.js';
import type { TransferDto } from './transfer.dto.js';

@Injectable()
export class AccountRepository {
  constructor(private readonly db: Database) {}

  async points(account: string): Promise<number> {
    const { rows } = await sql<{ points: number }>`SELECT points FROM account WHERE id = ${account}`.execute(this.db);
    if (!rows[0]) throw new NotFoundException(`Account ${account} does not exist`);
    return rows[0].points;
  }

  async findTransfer(from: string, id: string): Promise<Pick<TransferDto, 'to' | 'points'> | undefined> {
    const { rows } = await sql<{ to: string; points: number }>`SELECT to_account AS "to", points FROM transfer
      WHERE from_account = ${from} AND id = ${id}`.execute(this.db);
    return rows[0];
  }

  /** Records a transfer and overwrites the balances. The caller must hold the locks of both accounts. */
  async write(balances: Readonly<Record<string, number>>, { id, from, to, points }: TransferDto): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      const { numAffectedRows } = await sql`INSERT INTO transfer (id, from_account, to_account, points)
        VALUES (${id}, ${from}, ${to}, ${points}) ON CONFLICT DO NOTHING`.execute(tx);
      if (numAffectedRows === 0n) return;
      // A fixed order prevents deadlocks between row locks.
      for (const [account, balance] of Object.entries(balances).sort()) {
        await sql`UPDATE account SET points = ${balance} WHERE id = ${account}`.execute(tx);
      }
    });
  }

  /** Reads the points and stores the lock's token in the row, which shuts out earlier holders. */
  async readPointsFenced(id: string, lock: Lock): Promise<number> {
    const account = fencedRow<{ points: number }>(this.db, lock, { table: 'account', where: { id } });
    const row = await account.read(['points']);
    if (!row) throw new NotFoundException(`Account ${id} does not exist`);
    return row.points;
  }

  /** Exchanges the points for a voucher. Fails with HTTP 409 if a later holder has read the account. */
  async exchange(id: string, points: number, lock: Lock): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      await fencedRow(tx, lock, { table: 'account', where: { id } }).update({ points: 0 });
      await sql`INSERT INTO voucher (id, account, points) VALUES (${randomUUID()}, ${id}, ${points})`.execute(tx);
    });
  }
}
