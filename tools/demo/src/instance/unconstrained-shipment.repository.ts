import { Injectable } from '@nestjs/common';
import { sql, type Kysely } from 'kysely';
import { randomUUID } from 'node:crypto';
import { Database } from '../../../../sample-app/src/database/database.js';
import type { NoticeDto, Outcome } from '../../../../sample-app/src/payment-callback/notice.dto.js';
import { ShipmentRepository } from '../../../../sample-app/src/payment-callback/shipment.repository.js';

/** A table of its own, because every instance creates the unique index of `shipment` when it starts. */
export const UNCONSTRAINED_TABLE = 'CREATE TABLE IF NOT EXISTS unconstrained_shipment (id TEXT, order_id TEXT)';

@Injectable()
export class UnconstrainedShipmentRepository extends ShipmentRepository {
  constructor(private readonly database: Database) {
    super(database);
  }

  override async exists(orderId: string): Promise<boolean> {
    const { rows } = await sql`SELECT id FROM unconstrained_shipment WHERE order_id = ${orderId}`.execute(
      this.database,
    );
    return rows.length > 0;
  }

  /** The table has no unique constraint, so it accepts any number of shipments for an order. */
  override async add({ orderId }: NoticeDto, db: Kysely<unknown> = this.database): Promise<Outcome> {
    await sql`INSERT INTO unconstrained_shipment (id, order_id) VALUES (${randomUUID()}, ${orderId})`.execute(db);
    return 'shipped';
  }
}
