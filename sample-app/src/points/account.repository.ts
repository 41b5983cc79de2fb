import { Injectable } from '@nestjs/common';
import { sql, type Kysely } from 'kysely';
import type { Lock } from 'nestjs-distributed-lock';
import { fencedRow } from 'nestjs-distributed-lock/fencing';
import { randomUUID } from 'node:crypto';
import { Database } from '../common/database.js';
import { Settings } from '../common/settings.js';
import type { Transfer } from './transfer.service.js';

@Injectable()
export class AccountRepository {
  constructor(
    private readonly db: Database,
    private readonly settings: Settings,
  ) {}

  async points(account: string): Promise<number> {
    const { rows } = await sql<{ points: number }>`SELECT points FROM account WHERE id = ${account}`.execute(this.db);
    return rows[0]?.points ?? 0;
  }

  /** Writes what the caller has worked out, and the transfer that it comes from. A transfer that comes again changes nothing. */
  async write(balances: Readonly<Record<string, number>>, { id, from, to, points }: Transfer): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      const { numAffectedRows } = await sql`INSERT INTO transfer (id, from_account, to_account, points)
        VALUES (${id}, ${from}, ${to}, ${points}) ON CONFLICT DO NOTHING`.execute(tx);
      if (numAffectedRows === 0n) return;
      // In one order: otherwise two transactions could wait for each other's row.
      for (const [account, balance] of Object.entries(balances).sort()) {
        await sql`UPDATE account SET points = ${balance} WHERE id = ${account}`.execute(tx);
      }
    });
  }

  /** Exchanges the points for a voucher, even if the caller has lost its lock. */
  async exchange(account: string, points: number): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      await sql`UPDATE account SET points = 0 WHERE id = ${account}`.execute(tx);
      await this.addVoucher(tx, account, points);
    });
  }

  /** Reads the points and stores the lock's token in the row, which shuts out earlier holders. */
  async claimPoints(id: string, lock: Lock): Promise<number> {
    const account = fencedRow<{ points: number }>(this.db, lock, { table: 'account', where: { id } });
    const row = await account.claim(['points']);
    return row?.points ?? 0;
  }

  /** Exchanges the points for a voucher. Fails with HTTP 409 if a later holder has claimed the account. */
  async exchangeFenced(id: string, points: number, lock: Lock): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      await fencedRow(tx, lock, { table: 'account', where: { id } }).update({ points: 0 });
      await this.addVoucher(tx, id, points);
    });
  }

  private async addVoucher(tx: Kysely<unknown>, account: string, points: number): Promise<void> {
    await sql`INSERT INTO voucher (id, account, points, instance)
      VALUES (${randomUUID()}, ${account}, ${points}, ${this.settings.instance})`.execute(tx);
  }
}
