import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';
import { BankService } from './bank.service.js';
import { OrderRepository } from './order.repository.js';

@Controller('orders')
export class OrdersController {
  constructor(
    private readonly orders: OrderRepository,
    private readonly bank: BankService,
  ) {}

  @Post(':orderId/pay')
  @DistributedLock('order:<orderId>')
  async pay(@Param('orderId', ParseIntPipe) orderId: number): Promise<string> {
    if (await this.orders.isPaid(orderId)) return 'already paid';
    // The idempotency key prevents a second charge after a crash or a lost lock.
    await this.bank.charge({ idempotencyKey: `order-${orderId}` });
    await this.orders.markPaid(orderId);
    return 'paid';
  }
}
