import { Injectable } from '@nestjs/common';
import { sql, type Kysely } from 'kysely';
import { lockKey } from 'nestjs-distributed-lock';
import { onceInTransaction } from 'nestjs-distributed-lock/transaction';
import { randomUUID } from 'node:crypto';
import { Database } from '../database/database.js';
import type { NoticeDto, Outcome } from './notice.dto.js';

@Injectable()
export class ShipmentRepository {
  constructor(private readonly db: Database) {}

  async exists(orderId: string): Promise<boolean> {
    const { rows } = await sql`SELECT id FROM shipment WHERE order_id = ${orderId}`.execute(this.db);
    return rows.length > 0;
  }

  /**
   * Layer 2, the idempotency record: detects a redelivered notice. It commits together with the shipment. A notice
   * that ships nothing is recorded too, because the shipment may be cancelled before its redelivery.
   */
  async addOnce(notice: NoticeDto, isShipped: boolean): Promise<Outcome> {
    return this.db.transaction().execute(async (tx) => {
      const { first, result } = await onceInTransaction(tx, lockKey`notice:${notice.id}`, async () =>
        isShipped ? 'already shipped' : this.add(notice, tx),
      );
      return first ? result : 'duplicate notice';
    });
  }

  /** Layer 3, the unique constraint: allows one shipment per order, whoever writes. */
  async add({ orderId }: NoticeDto, db: Kysely<unknown> = this.db): Promise<Outcome> {
    const { numAffectedRows } = await sql`INSERT INTO shipment (id, order_id)
      VALUES (${randomUUID()}, ${orderId}) ON CONFLICT DO NOTHING`.execute(db);
    return numAffectedRows === 1n ? 'shipped' : 'refused by the constraint';
  }
}
