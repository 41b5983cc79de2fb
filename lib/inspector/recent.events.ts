import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import type { LockEventAbout } from '../core/engine/lock.events.js';
import { LockService } from '../lock.service.js';
import { DeclaredLocks } from './declared.locks.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector.options.js';

/** How far back the figures go. */
export const MINUTES = 15;
/** Further templates of a minute are counted as locks without one. */
const MOST = 200;

interface Counts {
  acquired: number;
  /** Of those that were acquired, in ms. */
  longestWait: number;
  contended: number;
  unavailable: number;
  lost: number;
}

/** What happened to the locks of one template. */
export interface RecentTemplate extends Readonly<Counts> {
  readonly store: string;
  /** `undefined`: all locks whose template is missing, hidden or beyond the limit. */
  readonly template: string | undefined;
  /** Calls that gave up and locks that were lost, the present minute last. */
  readonly troubles: readonly number[];
}

type Rows = Map<string, Counts & Pick<LockEventAbout, 'store' | 'template'>>;

/** Counts what the locks of this process went through in the last minutes. */
@Injectable()
export class RecentEvents implements OnModuleInit {
  private readonly minutes = new Map<number, Rows>();

  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(DeclaredLocks) private readonly declared: DeclaredLocks,
    @Inject(INSPECTOR_SETTINGS) private readonly settings: InspectorSettings,
  ) {}

  onModuleInit(): void {
    this.locks.on('acquired', (event) => {
      const counts = this.countsOf(event);
      counts.acquired += 1;
      counts.longestWait = Math.max(counts.longestWait, event.waited);
    });
    for (const name of ['contended', 'unavailable', 'lost'] as const) {
      this.locks.on(name, (event) => {
        // An instance that leaves a job to another one is no trouble.
        if (name === 'contended' && this.declared.jobKeys.has(event.key)) return;
        this.countsOf(event)[name] += 1;
      });
    }
  }

  /** Those with the most trouble first. */
  recent(): RecentTemplate[] {
    const last = minuteNow();
    const found = new Map<string, RecentTemplate & { troubles: number[] }>();
    for (const [minute, rows] of this.minutes) {
      if (minute <= last - MINUTES) continue;
      for (const [name, { store, template, ...counts }] of rows) {
        const sum = found.get(name);
        const troubles = sum?.troubles ?? Array.from({ length: MINUTES }, () => 0);
        troubles[MINUTES - 1 - (last - minute)] = troublesOf(counts);
        found.set(name, {
          ...{ store, template, troubles },
          acquired: counts.acquired + (sum?.acquired ?? 0),
          longestWait: Math.max(counts.longestWait, sum?.longestWait ?? 0),
          contended: counts.contended + (sum?.contended ?? 0),
          unavailable: counts.unavailable + (sum?.unavailable ?? 0),
          lost: counts.lost + (sum?.lost ?? 0),
        });
      }
    }
    return [...found.values()].sort((a, b) => troublesOf(b) - troublesOf(a) || b.longestWait - a.longestWait);
  }

  private countsOf(event: LockEventAbout): Counts {
    const { store } = event;
    const template = this.settings.keys ? event.template : this.declared.publicTemplate(event);
    const rows = this.rowsNow();
    const shown = rows.size < MOST ? template : undefined;
    const name = JSON.stringify([store, shown]);
    let counts = rows.get(name);
    if (counts === undefined) {
      const none = { acquired: 0, longestWait: 0, contended: 0, unavailable: 0, lost: 0 };
      rows.set(name, (counts = { store, template: shown, ...none }));
    }
    return counts;
  }

  private rowsNow(): Rows {
    const minute = minuteNow();
    const known = this.minutes.get(minute);
    if (known !== undefined) return known;
    const rows: Rows = new Map();
    this.minutes.set(minute, rows);
    for (const past of this.minutes.keys()) if (past <= minute - MINUTES) this.minutes.delete(past);
    return rows;
  }
}

const minuteNow = (): number => Math.floor(performance.now() / 60_000);

const troublesOf = ({ contended, unavailable, lost }: Pick<Counts, 'contended' | 'unavailable' | 'lost'>): number =>
  contended + unavailable + lost;
