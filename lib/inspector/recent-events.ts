import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import type { LockEventSubject } from '../core/engine/reporting/lock-events.js';
import { typeable } from '../core/keys/index.js';
import { JobRegistry } from '../jobs/nest/job-registry.js';
import { LockService } from '../lock.service.js';
import { RunOnce } from '../nest/run-once.js';
import { DeclaredLocks } from './declared-locks.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector-options.js';

export const MINUTES = 15;
/** Bounds memory. */
const MAX_TEMPLATES_PER_MINUTE = 200;

interface Counts {
  acquired: number;
  /** Of a successful acquisition, in ms. */
  longestWait: number;
  contended: number;
  unavailable: number;
  lost: number;
}

export interface RecentTemplate extends Readonly<Counts> {
  readonly store: string;
  /** `undefined`: all locks whose template is missing, hidden or beyond the limit. */
  readonly template: string | undefined;
  /** Failed acquisitions and lost locks per minute, oldest first. */
  readonly failures: readonly number[];
}

type Rows = Map<string, Counts & Pick<LockEventSubject, 'store' | 'template'>>;

/** Counts the lock events of this process over the last {@link MINUTES} minutes. */
@Injectable()
export class RecentEvents implements OnModuleInit {
  private readonly minutes = new Map<number, Rows>();

  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(DeclaredLocks) private readonly declared: DeclaredLocks,
    @Inject(JobRegistry) private readonly jobs: JobRegistry,
    @Inject(INSPECTOR_SETTINGS) private readonly settings: InspectorSettings,
  ) {}

  @RunOnce()
  onModuleInit(): void {
    this.locks.on('acquired', (event) => {
      const counts = this.countsOf(event);
      counts.acquired += 1;
      counts.longestWait = Math.max(counts.longestWait, event.waited);
    });
    for (const name of ['contended', 'unavailable', 'lost'] as const) {
      this.locks.on(name, (event) => {
        // Contention on a job's key is expected: another instance is running the job.
        if (name === 'contended' && this.jobs.has(event.key)) return;
        this.countsOf(event)[name] += 1;
      });
    }
  }

  recent(): RecentTemplate[] {
    const last = minuteNow();
    const found = new Map<string, RecentTemplate & { failures: number[] }>();
    for (const [minute, rows] of this.minutes) {
      if (minute <= last - MINUTES) continue;
      for (const [name, { store, template, ...counts }] of rows) {
        const sum = found.get(name);
        const failures = sum?.failures ?? Array.from({ length: MINUTES }, () => 0);
        failures[MINUTES - 1 - (last - minute)] = failuresOf(counts);
        found.set(name, {
          ...{ store, template: template && typeable(template), failures },
          acquired: counts.acquired + (sum?.acquired ?? 0),
          longestWait: Math.max(counts.longestWait, sum?.longestWait ?? 0),
          contended: counts.contended + (sum?.contended ?? 0),
          unavailable: counts.unavailable + (sum?.unavailable ?? 0),
          lost: counts.lost + (sum?.lost ?? 0),
        });
      }
    }
    return [...found.values()].sort((a, b) => failuresOf(b) - failuresOf(a) || b.longestWait - a.longestWait);
  }

  private countsOf(event: LockEventSubject): Counts {
    const { store } = event;
    const template = this.settings.showKeys ? event.template : this.declared.publicTemplate(event);
    const rows = this.rowsNow();
    const shown = rows.size < MAX_TEMPLATES_PER_MINUTE ? template : undefined;
    const none = { store, template: shown, acquired: 0, longestWait: 0, contended: 0, unavailable: 0, lost: 0 };
    return rows.getOrInsert(JSON.stringify([store, shown]), none);
  }

  private rowsNow(): Rows {
    const minute = minuteNow();
    return this.minutes.getOrInsertComputed(minute, () => {
      for (const past of this.minutes.keys()) if (past <= minute - MINUTES) this.minutes.delete(past);
      return new Map();
    });
  }
}

const minuteNow = (): number => Math.floor(performance.now() / 60_000);

const failuresOf = ({ contended, unavailable, lost }: Pick<Counts, 'contended' | 'unavailable' | 'lost'>): number =>
  contended + unavailable + lost;
