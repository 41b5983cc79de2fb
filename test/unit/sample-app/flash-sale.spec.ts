import { afterEach, expect, it } from '@jest/globals';
import { sql } from 'kysely';
import { Database } from '../../../sample-app/src/database/database.js';
import { FlashSaleService } from '../../../sample-app/src/flash-sale/flash-sale.service.js';
import { PaymentRefusedException } from '../../../sample-app/src/flash-sale/payment.service.js';
import { StockRepository } from '../../../sample-app/src/flash-sale/stock.repository.js';

let db: Database;

afterEach(() => db.destroy());

async function saleWhosePaymentFails(error: Error): Promise<FlashSaleService> {
  db = new Database(':memory:');
  await db.onModuleInit();
  await sql`INSERT INTO item (id, stock) VALUES ('lamp', 5)`.execute(db);
  const payments = { charge: () => Promise.reject(error) };
  return new FlashSaleService(new StockRepository(db), payments, undefined as never);
}

const left = async (): Promise<unknown> =>
  (await sql`SELECT stock, (SELECT COUNT(*) FROM purchase) AS sold FROM item WHERE id = 'lamp'`.execute(db)).rows[0];

it('buyByUpdate: an item whose payment was refused can be sold again', async () => {
  const sale = await saleWhosePaymentFails(new PaymentRefusedException());
  await expect(sale.buyByUpdate('lamp', 'purchase-1')).rejects.toThrow('refused');
  expect(await left()).toEqual({ stock: 5, sold: 0 });
});

it('buyByUpdate: the item stays reserved when the outcome of the payment is unknown', async () => {
  const sale = await saleWhosePaymentFails(new Error('timeout'));
  await expect(sale.buyByUpdate('lamp', 'purchase-1')).rejects.toThrow('timeout');
  expect(await left()).toEqual({ stock: 4, sold: 1 });
});

it("buyByUpdate: a refused payment with the id of another item's purchase adds no stock", async () => {
  const sale = await saleWhosePaymentFails(new PaymentRefusedException());
  await new StockRepository(db).take('poster', 'purchase-1');
  await expect(sale.buyByUpdate('lamp', 'purchase-1')).rejects.toThrow('refused');
  expect(await left()).toEqual({ stock: 5, sold: 1 });
});
