import { ConflictException, Injectable, NotFoundException } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestjs-distributed-lock';
import { PaymentRefusedException, PaymentService } from './payment.service.js';
import { StockRepository } from './stock.repository.js';

/** Three strategies against overselling. In each, a repeated purchase id buys nothing more. */
@Injectable()
export class FlashSaleService {
  constructor(
    private readonly stock: StockRepository,
    private readonly payments: PaymentService,
    private readonly locks: LockService,
  ) {}

  remaining(item: string): Promise<number> {
    return this.stock.total(item);
  }

  /**
   * Refuses a purchase unless the item is sold with that strategy. A lock excludes only callers that take it, so
   * {@link buyLocked} would overwrite the stock that {@link buyByUpdate} has changed.
   */
  async requireStrategy(item: string, strategy: 'lock' | 'update' | 'buckets'): Promise<void> {
    if ((await this.stock.strategyOf(item)) !== strategy) throw new NotFoundException('The item is not in this sale');
  }

  /** Serializes the purchases of an item across all instances. Each buyer waits for the earlier payments. */
  @DistributedLock('stock:<item>')
  async buyLocked(item: string, purchaseId: string): Promise<void> {
    if (await this.stock.isSold(purchaseId)) return;
    const left = await this.stock.read(item);
    if (left === 0) throw new ConflictException(`${item} is sold out`);
    await this.payments.charge(purchaseId);
    // The lease may have expired during the payment.
    this.locks.current()?.throwIfLost();
    await this.stock.write(item, left - 1, purchaseId);
  }

  /** Needs no lock, and is the fastest: one statement checks and decrements the stock. */
  async buyByUpdate(item: string, purchaseId: string): Promise<void> {
    await this.stock.take(item, purchaseId);
    try {
      await this.payments.charge(purchaseId);
    } catch (error) {
      // After any other error the payment may have succeeded, so the item stays reserved for a retry.
      if (error instanceof PaymentRefusedException) await this.stock.putBack(item, purchaseId);
      throw error;
    }
  }

  /** Locks one bucket of the stock, so that several buyers can pay concurrently. */
  async buyFromBucket(item: string, purchaseId: string): Promise<void> {
    if (await this.stock.isSold(purchaseId)) return;
    for (const bucket of await this.stock.filledBuckets(item, purchaseId)) {
      if (await this.tryBucket(bucket, purchaseId)) return;
    }
    throw new ConflictException(`${item} is sold out`);
  }

  private async tryBucket(bucket: string, purchaseId: string): Promise<boolean> {
    try {
      await this.buyLocked(bucket, purchaseId);
      return true;
    } catch (error) {
      if (error instanceof ConflictException) return false;
      throw error;
    }
  }
}
