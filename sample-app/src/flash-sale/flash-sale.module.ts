import { Module } from '@nestjs/common';
import { DatabaseModule } from '../database/database.module.js';
import { FlashSaleController } from './flash-sale.controller.js';
import { FlashSaleService } from './flash-sale.service.js';
import { PaymentService } from './payment.service.js';
import { StockRepository } from './stock.repository.js';

/** Sells limited stock to concurrent buyers. */
@Module({
  imports: [DatabaseModule],
  controllers: [FlashSaleController],
  providers: [FlashSaleService, PaymentService, StockRepository],
})
export class FlashSaleModule {}
