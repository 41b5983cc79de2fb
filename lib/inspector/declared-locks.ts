import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import type { LockEventSubject } from '../core/engine/reporting/lock-events.js';
import { runKey } from '../jobs/durable/cursor.js';
import { Job } from '../jobs/nest/job.js';
import { LockService } from '../lock.service.js';
import { decoratedClasses } from '../nest/discovery/decorated-classes.js';
import { locksOf } from '../nest/lock-metadata.js';
import { RunOnce } from '../nest/run-once.js';
import { literalsOf, Templates } from './templates.js';

/** Collects the key templates that the application declares. */
@Injectable()
export class DeclaredLocks implements OnModuleInit {
  readonly templates = new Templates();

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(LockService) private readonly locks: LockService,
  ) {}

  @RunOnce()
  onModuleInit(): void {
    for (const { type, election, methods } of decoratedClasses(this.discovery, this.scanner)) {
      if (election !== undefined) this.templates.add(election.key);
      for (const { name, method } of methods) {
        for (const { template, durable } of Job.allOf(type.prototype, name)) {
          this.templates.add(template);
          if (durable !== undefined) this.templates.add(runKey(template));
        }
        for (const { options } of locksOf(method))
          [options.template ?? []].flat().forEach((each) => this.templates.add(each));
      }
    }
    // Templates that no decorator declares are discovered from events.
    for (const event of ['acquired', 'contended'] as const) {
      this.locks.on(event, (about) => {
        const template = this.publicTemplate(about);
        if (template !== undefined) this.templates.add(template);
      });
    }
  }

  /** Returns the template of an event unless it may contain data, as that of `campaign()` does. */
  publicTemplate({ key, template }: LockEventSubject): string | undefined {
    if (template === undefined || this.templates.has(template)) return template;
    return literalsOf(template).length > 1 && !key.includes(template) ? template : undefined;
  }
}
