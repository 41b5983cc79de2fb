// One process of the demo's cluster: the sample application, its flawed counterparts, and the hooks of the harness.
import { ConsoleLogger } from '@nestjs/common';
import { SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import type { NextFunction, Request, Response } from 'express';
import { AppModule } from '../../../../sample-app/src/app.module.js';
import { BillingService } from '../../../../sample-app/src/cluster-cron/billing.service.js';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import { LockConfigService } from '../../../../sample-app/src/locks/lock-config.service.js';
import { SignatureGuard } from '../../../../sample-app/src/payment-callback/signature.guard.js';
import { PartnerService } from '../../../../sample-app/src/points/partner.service.js';
import { FlawedModule } from './flawed.module.js';
import { keepsJobProgress, lockOptions } from './lock-options.js';
import { controlJobs, reportTimers, TickReportingRepository } from './tick-reporting.repository.js';

const { INSTANCE, LOCKS, PARTNER_URL } = process.env as Record<'INSTANCE' | 'LOCKS' | 'PARTNER_URL', string>;

/** Lets the scenario decide when the partner responds. */
const partner: PartnerService = {
  async prepareVoucher() {
    await fetch(PARTNER_URL, { method: 'POST', headers: { 'user-agent': INSTANCE } });
  },
};

const builder = Test.createTestingModule({ imports: [AppModule, FlawedModule] })
  .setLogger(new ConsoleLogger({ logLevels: ['error', 'warn'] }))
  .overrideProvider(LockConfigService)
  .useValue({ createLockOptions: () => lockOptions(LOCKS, INSTANCE) })
  .overrideProvider(PartnerService)
  .useValue(partner)
  .overrideProvider(JobRunRepository)
  .useClass(TickReportingRepository)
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
controlJobs(app.get(SchedulerRegistry));
await app.init();
reportTimers(app.get(SchedulerRegistry));
await app.listen(0, '127.0.0.1');
