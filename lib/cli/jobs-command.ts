// The command `jobs`. A store has the recent claims, and the cursors of durable jobs, but no schedules.
import { backlogSince, decodeCursor, isCursorKey, type Cursor } from '../core/jobs/cursor.js';
import { CLAIM_PREFIX, parseClaimKey } from '../core/jobs/tick.js';
import { canonicalKey } from '../core/keys/index.js';
import type { LockService } from '../lock.service.js';
import { printable } from '../utils/printable.js';
import { aligned, json, nothingFound, print } from './terminal.js';

const MAX_CLAIMS = 100_000;

interface JobRow {
  readonly job: string;
  readonly lastTick: string | null;
  readonly instance: string | null;
  /** Only a durable job has the following. */
  readonly state?: Cursor['state'];
  readonly attempt?: number;
  readonly lastSuccess?: string | null;
  readonly backlogSince?: string | null;
}

export async function jobsCommand(locks: LockService, asJson: boolean): Promise<number> {
  const { runtime } = locks;
  const found = await runtime.engine.list(runtime.backend(undefined, 'jobs'), {
    prefix: CLAIM_PREFIX,
    limit: MAX_CLAIMS,
  });
  if (found.length === MAX_CLAIMS)
    console.error(`Only ${MAX_CLAIMS} claims were read, so jobs and ticks may be missing.`);
  const entries = found.map(({ key, label }) => ({ ...parseClaimKey(key), label, isCursor: isCursorKey(key) }));
  // The newest claim of a job stands for it, unless it has a cursor.
  entries.sort((a, b) => Number(a.isCursor) - Number(b.isCursor) || (a.time ?? 0) - (b.time ?? 0));
  const byJob = new Map<string, JobRow>();
  for (const { jobKey: job, time, label, isCursor } of entries) {
    const cursor = isCursor ? decodeCursor(label) : undefined;
    if (cursor !== undefined) byJob.set(canonicalKey(job), durableRow(job, cursor));
    else if (!isCursor)
      byJob.set(canonicalKey(job), { job, lastTick: iso(time) ?? 'start-up', instance: label ?? null });
  }
  const rows = [...byJob.values()].sort((a, b) => (a.job < b.job ? -1 : 1));
  if (asJson) return print(json(rows));
  if (rows.length === 0)
    return print(nothingFound(locks, 'No tick is claimed. A claim expires after maxDelay + maxClockSkew.'));
  const durableColumns = rows.some(({ state }) => state !== undefined) ? ['STATE', 'LAST SUCCESS', 'BACKLOG'] : [];
  return print(aligned([['JOB', 'LAST TICK', 'INSTANCE', ...durableColumns], ...rows.map(cellsOf)]));
}

function durableRow(job: string, cursor: Cursor): JobRow {
  const { state, attempt } = cursor;
  return {
    job,
    lastTick: state === 'new' ? null : iso(cursor.tick),
    instance: cursor.instance || null,
    state,
    attempt,
    lastSuccess: iso(cursor.lastSuccess),
    backlogSince: iso(backlogSince(cursor, Date.now())),
  };
}

function cellsOf({ job, lastTick, instance, state, attempt, lastSuccess, backlogSince: since }: JobRow): string[] {
  const cells = [printable(job), lastTick ?? '-', printable(instance ?? '-')];
  if (state === undefined) return cells;
  const outcome = state === 'new' ? state : `${state} (attempt ${attempt})`;
  return [...cells, outcome, lastSuccess ?? '-', since ? `since ${since}` : 'none'];
}

function iso(time: number | undefined): string | null {
  return time === undefined ? null : new Date(time).toISOString();
}
