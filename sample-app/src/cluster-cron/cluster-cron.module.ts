import { Module } from '@nestjs/common';
import { DatabaseModule } from '../database/database.module.js';
import { BillingService } from './billing.service.js';
import { InvoiceRepository } from './invoice.repository.js';
import { JobRunController } from './job-run.controller.js';
import { JobRunRepository } from './job-run.repository.js';
import { ReportService } from './report.service.js';

/** Runs scheduled jobs in an application with several instances. */
@Module({
  imports: [DatabaseModule],
  controllers: [JobRunController],
  providers: [ReportService, BillingService, JobRunRepository, InvoiceRepository],
})
export class ClusterCronModule {}
