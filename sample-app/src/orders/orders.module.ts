import { Module } from '@nestjs/common';
import { DatabaseModule } from '../database/database.module.js';
import { BankService } from './bank.service.js';
import { OrderRepository } from './order.repository.js';
import { OrdersController } from './orders.controller.js';

/** Pays an order once, however often the customer submits it. */
@Module({
  imports: [DatabaseModule],
  controllers: [OrdersController],
  providers: [OrderRepository, BankService],
})
export class OrdersModule {}
