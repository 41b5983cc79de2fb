import { Module } from '@nestjs/common';
import { DatabaseModule } from '../database/database.module.js';
import { AccountRepository } from './account.repository.js';
import { PartnerService } from './partner.service.js';
import { PointsController } from './points.controller.js';
import { SettlementService } from './settlement.service.js';
import { TransferService } from './transfer.service.js';

/** Transfers points between accounts and exchanges them for vouchers. */
@Module({
  imports: [DatabaseModule],
  controllers: [PointsController],
  providers: [TransferService, SettlementService, AccountRepository, PartnerService],
})
export class PointsModule {}
