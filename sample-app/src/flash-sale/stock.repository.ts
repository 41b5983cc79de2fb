import { ConflictException, Injectable } from '@nestjs/common';
import { sql, type Transaction } from 'kysely';
import { Database } from '../database/database.js';

@Injectable()
export class StockRepository {
  constructor(private readonly db: Database) {}

  async strategyOf(item: string): Promise<string | undefined> {
    const { rows } = await sql<{ strategy: string }>`SELECT strategy FROM sale WHERE item = ${item}`.execute(this.db);
    return rows[0]?.strategy;
  }

  async read(item: string): Promise<number> {
    const { rows } = await sql<{ stock: number }>`SELECT stock FROM item WHERE id = ${item}`.execute(this.db);
    return rows[0]?.stock ?? 0;
  }

  /** Returns the stock of an item, including its buckets. */
  async total(item: string): Promise<number> {
    const { rows } = await sql<{ stock: number }>`SELECT stock FROM item
      WHERE id = ${item} OR id LIKE ${`${item}/%`}`.execute(this.db);
    return rows.reduce((sum, { stock }) => sum + stock, 0);
  }

  async isSold(purchaseId: string): Promise<boolean> {
    const { rows } = await sql`SELECT id FROM purchase WHERE id = ${purchaseId}`.execute(this.db);
    return rows.length > 0;
  }

  /** Records a purchase and overwrites the stock. The caller must hold the item's lock. */
  async write(item: string, left: number, purchaseId: string): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      if (!(await this.addPurchase(tx, item, purchaseId))) return;
      await sql`UPDATE item SET stock = ${left} WHERE id = ${item}`.execute(tx);
    });
  }

  /** Records a purchase and decrements the stock atomically. @throws ConflictException if the item is sold out */
  async take(item: string, purchaseId: string): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      if (!(await this.addPurchase(tx, item, purchaseId))) return;
      const { numAffectedRows } = await sql`UPDATE item SET stock = stock - 1 WHERE id = ${item} AND stock > 0`.execute(
        tx,
      );
      // The rollback removes the purchase.
      if (numAffectedRows === 0n) throw new ConflictException(`${item} is sold out`);
    });
  }

  /** Undoes {@link take}, once. The id may be that of another item's purchase, which must stay. */
  async putBack(item: string, purchaseId: string): Promise<void> {
    await this.db.transaction().execute(async (tx) => {
      const { numAffectedRows } = await sql`DELETE FROM purchase
        WHERE id = ${purchaseId} AND item = ${item}`.execute(tx);
      if (numAffectedRows === 1n) await sql`UPDATE item SET stock = stock + 1 WHERE id = ${item}`.execute(tx);
    });
  }

  /** Returns the non-empty buckets of an item, rotated by purchase id to spread the buyers. */
  async filledBuckets(item: string, purchaseId: string): Promise<readonly string[]> {
    const { rows } = await sql<{ id: string }>`SELECT id FROM item WHERE id LIKE ${`${item}/%`} AND stock > 0`.execute(
      this.db,
    );
    const first = parseInt(purchaseId.slice(0, 8), 16) % Math.max(1, rows.length);
    return [...rows.slice(first), ...rows.slice(0, first)].map(({ id }) => id);
  }

  /** Returns `false` if a purchase with this id already exists. */
  private async addPurchase(tx: Transaction<unknown>, item: string, purchaseId: string): Promise<boolean> {
    const { numAffectedRows } = await sql`INSERT INTO purchase (id, item)
      VALUES (${purchaseId}, ${item}) ON CONFLICT DO NOTHING`.execute(tx);
    return numAffectedRows === 1n;
  }
}
