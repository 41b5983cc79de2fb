import { Body, ConflictException, Controller, Param, Post } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';
import { PaymentService } from '../../../../sample-app/src/flash-sale/payment.service.js';
import { StockRepository } from '../../../../sample-app/src/flash-sale/stock.repository.js';

@Controller('flash-sale/:item')
export class FlawedSaleController {
  constructor(
    private readonly stock: StockRepository,
    private readonly payments: PaymentService,
  ) {}

  /** Oversells: other buyers change the stock between the read and the write. */
  @Post('unprotected')
  async buyUnprotected(@Param('item') item: string, @Body('id') purchaseId: string): Promise<void> {
    if (await this.stock.isSold(purchaseId)) return;
    const left = await this.stock.read(item);
    if (left === 0) throw new ConflictException(`${item} is sold out`);
    await this.payments.charge(purchaseId);
    await this.stock.write(item, left - 1, purchaseId);
  }

  /** Oversells as soon as there are two processes, because each has its own mutex. */
  @Post('local-mutex')
  @DistributedLock('stock:<item>', { store: 'memory' })
  async buyWithLocalMutex(@Param('item') item: string, @Body('id') purchaseId: string): Promise<void> {
    await this.buyUnprotected(item, purchaseId);
  }
}
