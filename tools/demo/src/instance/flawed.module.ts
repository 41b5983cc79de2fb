import { Module } from '@nestjs/common';
import { DatabaseModule } from '../../../../sample-app/src/database/database.module.js';
import { InvoiceRepository } from '../../../../sample-app/src/cluster-cron/invoice.repository.js';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import { PaymentService } from '../../../../sample-app/src/flash-sale/payment.service.js';
import { StockRepository } from '../../../../sample-app/src/flash-sale/stock.repository.js';
import { AddressService } from '../../../../sample-app/src/payment-callback/address.service.js';
import { ShipmentRepository } from '../../../../sample-app/src/payment-callback/shipment.repository.js';
import { AccountRepository } from '../../../../sample-app/src/points/account.repository.js';
import { PartnerService } from '../../../../sample-app/src/points/partner.service.js';
import { FlawedCallbackController } from './flawed-callback.controller.js';
import { FlawedPointsController } from './flawed-points.controller.js';
import { FlawedReportService } from './flawed-report.service.js';
import { FlawedSaleController } from './flawed-sale.controller.js';
import { UnconstrainedShipmentRepository } from './unconstrained-shipment.repository.js';

/** The features of the sample application with some or all of their protection removed. Do not copy this code. */
@Module({
  imports: [DatabaseModule],
  controllers: [FlawedSaleController, FlawedCallbackController, FlawedPointsController],
  providers: [
    FlawedReportService,
    JobRunRepository,
    InvoiceRepository,
    PaymentService,
    StockRepository,
    AddressService,
    ShipmentRepository,
    UnconstrainedShipmentRepository,
    AccountRepository,
    PartnerService,
  ],
})
export class FlawedModule {}
