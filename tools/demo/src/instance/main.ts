// One process of the demo's cluster: the sample application, its flawed counterparts, and the hooks of the harness.
import { ConsoleLogger } from '@nestjs/common';
import { SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import type { NextFunction, Request, Response } from 'express';
import { LockService } from 'nestjs-distributed-lock';
import { AppModule } from '../../../../sample-app/src/app.module.js';
import { BillingService } from '../../../../sample-app/src/cluster-cron/billing.service.js';
import { InvoiceRepository } from '../../../../sample-app/src/cluster-cron/invoice.repository.js';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import { PaymentService } from '../../../../sample-app/src/flash-sale/payment.service.js';
import { LockConfigService } from '../../../../sample-app/src/locks/lock-config.service.js';
import { AddressService } from '../../../../sample-app/src/payment-callback/address.service.js';
import { SignatureGuard } from '../../../../sample-app/src/payment-callback/signature.guard.js';
import { PartnerService } from '../../../../sample-app/src/points/partner.service.js';
import { FlawedModule } from './flawed.module.js';
import { keepsJobProgress, lockOptions } from './lock-options.js';
import { tellHarness } from './tell-harness.js';
import {
  controlJobs,
  ReportingInvoiceRepository,
  reportTimers,
  TickReportingRepository,
} from './tick-reporting.repository.js';

const { INSTANCE, LOCKS, PARTNER_URL } = process.env as Record<'INSTANCE' | 'LOCKS' | 'PARTNER_URL', string>;

/** Lets the scenario see the calls of a remote service, and decide when it responds. */
async function callPartner(subject: string): Promise<void> {
  await fetch(`${PARTNER_URL}/${encodeURIComponent(subject)}`, { method: 'POST', headers: { 'user-agent': INSTANCE } });
}

class ReportingPaymentService extends PaymentService {
  override charge(purchaseId: string): Promise<void> {
    tellHarness({ type: 'payment' });
    return super.charge(purchaseId);
  }
}

const builder = Test.createTestingModule({ imports: [AppModule, FlawedModule] })
  .setLogger(new ConsoleLogger({ logLevels: ['error', 'warn'] }))
  .overrideProvider(LockConfigService)
  .useValue({ createLockOptions: () => lockOptions(LOCKS, INSTANCE) })
  .overrideProvider(PartnerService)
  .useValue({ prepareVoucher: callPartner } satisfies PartnerService)
  .overrideProvider(AddressService)
  .useValue({ check: callPartner } satisfies AddressService)
  .overrideProvider(PaymentService)
  .useClass(ReportingPaymentService)
  .overrideProvider(JobRunRepository)
  .useClass(TickReportingRepository)
  .overrideProvider(InvoiceRepository)
  .useClass(ReportingInvoiceRepository)
  // The scenarios compare the layers behind the guard, and send unsigned notices to each of them.
  .overrideGuard(SignatureGuard)
  .useValue({ canActivate: () => true });
if (!keepsJobProgress(LOCKS)) builder.overrideProvider(BillingService).useValue({});

const app = (await builder.compile()).createNestApplication();
app.enableShutdownHooks();
app.use((_request: Request, response: Response, next: NextFunction) => {
  response.setHeader('X-Instance', INSTANCE);
  next();
});
app.get(LockService).on('acquired', ({ key }) => tellHarness({ type: 'acquired', key, at: Date.now() }));
controlJobs(app.get(SchedulerRegistry));
await app.init();
reportTimers(app.get(SchedulerRegistry), app.get(LockService));
await app.listen(0, '127.0.0.1');
