import { Injectable } from '@nestjs/common';
import { sql } from 'kysely';
import { Database } from '../database/database.js';

@Injectable()
export class OrderRepository {
  constructor(private readonly db: Database) {}

  async isPaid(orderId: number): Promise<boolean> {
    const { rows } = await sql`SELECT id FROM paid_order WHERE id = ${orderId}`.execute(this.db);
    return rows.length > 0;
  }

  async markPaid(orderId: number): Promise<void> {
    await sql`INSERT INTO paid_order (id) VALUES (${orderId}) ON CONFLICT DO NOTHING`.execute(this.db);
  }
}
