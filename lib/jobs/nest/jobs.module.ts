import { Module } from '@nestjs/common';
import { DiscoveryModule } from '@nestjs/core';
import { LockLifecycleModule } from '../../nest/lifecycle.module.js';
import { InstanceStatus } from './instance-status.js';
import { JobRegistry } from './job-registry.js';

/** Provides one {@link JobRegistry} for an application, however many `LockModule`s it has. */
@Module({
  imports: [DiscoveryModule, LockLifecycleModule],
  providers: [JobRegistry, InstanceStatus],
  exports: [JobRegistry, InstanceStatus],
})
export class LockJobsModule {}
