import { afterAll, beforeAll, expect } from '@jest/globals';
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { RunResult, ScenarioName } from '../../../tools/demo/src/harness/demo-contract.js';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';
import { demo, TIMEOUT_MS } from './demo-command.js';

interface Plan {
  /** As in `flash-sale/lock`. */
  readonly path: string;
  readonly action?: 'kill' | 'pause';
  /** The holder is the default. Where there is no lock, that is an instance with work. */
  readonly target?: 'holder' | 'other';
  /** The index of the order in whose address check the action happens. */
  readonly subject?: number;
}

export interface Visit extends RunResult {
  readonly victim?: string;
  readonly lines: readonly string[];
  readonly logs: readonly string[];
  /** The rows that the run has added. */
  readonly rows: {
    readonly purchase: readonly object[];
    readonly voucher: readonly object[];
    readonly shipment: readonly { order_id: string }[];
    readonly unconstrained_shipment: readonly { order_id: string }[];
    readonly job_run: readonly { instance: string; tick: number; started: number; ended: number | null }[];
    readonly account: readonly { id: string; points: number }[];
    readonly transfer: readonly { to_account: string; points: number }[];
  };
  /** How often the partner was called about each order or account. */
  readonly calls: readonly (readonly [subject: string, count: number])[];
}

/** Keeps one demo open for a group of tests. Each visit checks its counts and its verdict against what has happened. */
export function useVisitor(): (plan: Plan) => Promise<Visit> {
  let folder: string;
  let child: ChildProcess;
  beforeAll(async () => {
    // It compiles the demo.
    await demo('flash-sale/update');
    folder = mkdtempSync(join(tmpdir(), 'demo-visitor-'));
    const env = { ...USER_ENVIRONMENT, TMPDIR: folder };
    child = fork('test/faults/demo/demo-visitor.mjs', { env, execArgv: [] });
    await once(child, 'message');
  }, TIMEOUT_MS);
  afterAll(async () => {
    child.disconnect();
    await once(child, 'exit');
    rmSync(folder, { recursive: true, force: true });
  }, TIMEOUT_MS);

  return async (plan) => {
    child.send(plan);
    const [visit] = (await once(child, 'message')) as [Visit | { error: string }];
    if ('error' in visit) throw new Error(visit.error);
    try {
      expect(visit).toMatchObject(TRUTH[visit.scenario](visit));
    } catch (cause) {
      throw new Error(`The result is untrue: ${JSON.stringify(visit)}`, { cause });
    }
    expect(Object.entries(visit.figures).filter(([, count]) => !(count >= 0))).toEqual([]);
    return visit;
  };
}

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

const TRUTH: Record<ScenarioName, (visit: Visit) => { figures: object; faults: number }> = {
  'flash-sale': ({ rows: { purchase }, figures }) => ({
    figures: { sold: purchase.length, refused: 90 - purchase.length - figures['gaveUp']! },
    faults: Math.max(0, purchase.length - 30),
  }),

  'payment-callback': ({ rows, calls, protection }) => {
    const shipments = [...rows.shipment, ...rows.unconstrained_shipment];
    const [first, second, third] = calls.map(([id]) => shipments.filter(({ order_id }) => order_id === id).length);
    const [burst, ...later] = calls.map(([, count]) => count);
    // Without a record, the first redelivery ships the cancelled order, so the second one checks nothing.
    const needed = protection === 'unprotected' || protection === 'without-record' ? 3 : 4;
    const figures = {
      checks: burst! - 1,
      later: sum(later) - needed,
      burst: first! - 1,
      cancelled: second!,
      manual: third! - 1,
    };
    return { figures, faults: sum(Object.values(figures)) };
  },

  'cluster-cron': ({ rows, figures, protection, lines }) => {
    const all = rows.job_run.toSorted((a, b) => a.tick - b.tick);
    if (protection === 'durable') {
      // It also catches up on ticks from before the run.
      const completed = all.filter(({ ended }) => ended !== null).map(({ tick }) => tick);
      const extra = completed.length - new Set(completed).size;
      expect(new Set(completed).size).toBe((completed.at(-1)! - completed[0]!) / 1_000 + 1);
      return { figures: { lost: 0, extra }, faults: extra };
    }
    // A tick may have begun after the last that was observed.
    const runs = all.slice(0, figures['runs']);
    const unfinished = runs.filter(({ ended }) => ended === null);
    expect(lines.filter((line) => line.includes('has not completed, and'))).toHaveLength(unfinished.length);
    const served = new Set(runs.filter(({ ended }) => ended !== null).map(({ tick }) => tick)).size;
    const overlaps = runs.filter((run) => runs.some((it) => it.started < run.started && it.ended! > run.started));
    const [lost, extra] =
      protection === 'without-overlapping'
        ? [unfinished.length, overlaps.length]
        : [figures['ticks']! - served, runs.length - new Set(runs.map(({ tick }) => tick)).size];
    return { figures: { runs: runs.length, lost, extra }, faults: lost + extra };
  },

  transfer: ({ rows: { account, transfer } }) => {
    const errors = account.map(({ id, points }) => {
      const gain = sum(transfer.map((each) => (each.to_account === id ? each.points : -each.points)));
      return Math.abs(points - 10_000 - gain);
    });
    return {
      figures: { done: transfer.length, wrong: sum(errors) },
      faults: 50 - transfer.length + errors.filter((error) => error > 0).length,
    };
  },

  settlement: ({ rows: { voucher }, calls }) => ({
    figures: { vouchers: voucher.length, calls: calls[0]![1] - 1 },
    faults: voucher.length - 1,
  }),
};
