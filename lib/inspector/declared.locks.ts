import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { locksOf } from '../nest/decorators/lock.metadata.js';
import type { Job } from '../nest/jobs/job.js';
import type { Election } from '../nest/leaders/leader-election.decorator.js';
import { decoratedClasses } from '../nest/discovery/decorated-classes.js';
import { LockService } from '../lock.service.js';
import { Templates } from './templates.js';

/** What the application's code says of its locks: templates, jobs and elections. */
@Injectable()
export class DeclaredLocks implements OnModuleInit {
  readonly templates = new Templates();
  /** By the key. */
  readonly jobs = new Map<string, Job>();
  readonly elections = new Map<string, Election>();
  /** Of the locks that jobs use. */
  readonly jobKeys = new Set<string>();

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(LockService) private readonly locks: LockService,
  ) {}

  onModuleInit(): void {
    for (const { election, methods } of decoratedClasses(this.discovery, this.scanner)) {
      if (election !== undefined) this.addElection(election);
      for (const { job, method } of methods) {
        if (job !== undefined) this.addJob(job);
        for (const { options } of locksOf(method))
          [options.template ?? []].flat().forEach((each) => this.templates.add(each));
      }
    }
    // Those that are not declared.
    this.locks.on('leadershipAcquired', ({ key, store }) => this.addElection({ key, store }));
    for (const event of ['acquired', 'contended'] as const) {
      this.locks.on(event, ({ template }) => {
        if (template !== undefined) this.templates.add(template);
      });
    }
  }

  private addElection(election: Election): void {
    if (this.elections.has(election.key) || this.elections.size >= 100) return;
    this.elections.set(election.key, election);
    this.templates.add(election.key);
  }

  private addJob(job: Job): void {
    this.jobs.set(job.key, job);
    for (const key of [job.key, job.leaseKey]) {
      this.jobKeys.add(key);
      this.templates.add(key);
    }
  }
}
