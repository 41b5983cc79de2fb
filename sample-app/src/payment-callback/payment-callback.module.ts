import { Module } from '@nestjs/common';
import { DatabaseModule } from '../database/database.module.js';
import { AddressService } from './address.service.js';
import { PaymentCallbackController } from './payment-callback.controller.js';
import { PaymentCallbackService } from './payment-callback.service.js';
import { ShipmentRepository } from './shipment.repository.js';

/** Ships a paid order once, however often the payment provider reports it. */
@Module({
  imports: [DatabaseModule],
  controllers: [PaymentCallbackController],
  providers: [PaymentCallbackService, ShipmentRepository, AddressService],
})
export class PaymentCallbackModule {}
