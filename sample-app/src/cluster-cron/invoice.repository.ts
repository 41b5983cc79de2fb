import { Injectable } from '@nestjs/common';
import { sql } from 'kysely';
import { Database } from '../database/database.js';

@Injectable()
export class InvoiceRepository {
  constructor(private readonly db: Database) {}

  /**
   * Adds the invoice of a billing period, unless it exists. Returns whether it was added.
   *
   * @param periodEnd in milliseconds since the epoch
   */
  async addOnce(periodEnd: number): Promise<boolean> {
    const { numAffectedRows } = await sql`INSERT INTO invoice (period_end)
      VALUES (${periodEnd}) ON CONFLICT DO NOTHING`.execute(this.db);
    return numAffectedRows === 1n;
  }
}
