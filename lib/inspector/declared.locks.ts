import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import type { Job } from '../core/job.js';
import { LockService } from '../lock.service.js';
import { locksOf } from '../nest/decorators/lock.metadata.js';
import { decoratedClasses } from '../nest/discovery/decorated-classes.js';
import type { Election } from '../nest/leaders/leader-election.decorator.js';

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

/** More are not remembered: who makes a template from data would fill the memory. */
const MOST = 1_000;

/** Finds out what keys were made from. The store does not know it, and other instances hold keys too. */
class Templates {
  readonly #patterns = new Map<string, RegExp>();
  #sorted: readonly (readonly [template: string, pattern: RegExp])[] | undefined;

  add(template: string): void {
    if (this.#patterns.has(template) || this.#patterns.size >= MOST) return;
    // A value has no colon in it: see valueEncoder().
    const pattern = fixedParts(template).map(escape).join('[^:]+');
    this.#patterns.set(template, new RegExp(`^${pattern}$`));
    this.#sorted = undefined;
  }

  /** The template that has most of a key in it as fixed text. */
  of(key: string): string | undefined {
    const length = (template: string): number => fixedParts(template).join('').length;
    this.#sorted ??= [...this.#patterns].sort(([a], [b]) => length(b) - length(a));
    return this.#sorted.find(([, pattern]) => pattern.test(key))?.[0];
  }
}

const fixedParts = (template: string): string[] => template.split(/<[^<>]+>/);

const escape = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|/-]/g, '\\$&');
