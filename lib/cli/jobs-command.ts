// The command `jobs`. A store has the recent claims, and the cursors of durable jobs, but no schedules.
import { canonicalKey, CLAIM_PREFIX } from '../core/keys/index.js';
import { parseClaimKey } from '../jobs/claims/claim.js';
import { controlOf, isControlKey } from '../jobs/durable/control.js';
import { isCursorKey } from '../jobs/durable/cursor.js';
import { progressOf, type JobProgress } from '../jobs/durable/job-inspection.js';
import type { LockService } from '../lock.service.js';
import { aligned, json, nothingFound, print } from './terminal.js';

const MAX_CLAIMS = 100_000;

interface JobRow {
  readonly job: string;
  readonly lastTick: string | null;
  readonly instance: string | null;
  /** Only a durable job has the following. */
  readonly state?: JobProgress['state'];
  readonly attempt?: number;
  readonly pausedAt?: string | null;
  readonly lastSuccess?: string | null;
  readonly backlogSince?: string | null;
  /** Whether `backlogSince` is older than `catchUp`, so that only later ticks can run. */
  readonly backlogExpired?: boolean;
}

export async function jobsCommand(locks: LockService, asJson: boolean): Promise<number> {
  const { runtime } = locks;
  const backend = runtime.backend(undefined, 'jobs');
  const found = await runtime.engine.admin.list(backend, { prefix: CLAIM_PREFIX, limit: MAX_CLAIMS });
  if (found.length === MAX_CLAIMS)
    console.error(`Only ${MAX_CLAIMS} claims were read, so jobs and ticks may be missing.`);
  const labels = new Map(found.map(({ key, label }) => [key, label]));
  const entries = found
    .filter(({ key }) => !isControlKey(key))
    .map(({ key, label }) => ({ ...parseClaimKey(key), label, isCursor: isCursorKey(key) }));
  const claims = entries.filter(({ isCursor }) => !isCursor).sort((a, b) => (a.time ?? 0) - (b.time ?? 0));
  // The newest claim of a job stands for it, unless it is durable.
  const byJob = new Map<string, JobRow>();
  const ticksByJob = new Map<string, number[]>();
  for (const { jobKey: job, time, label } of claims) {
    byJob.set(canonicalKey(job), { job, lastTick: iso(time) ?? 'start-up', instance: label ?? null });
    if (time !== undefined) ticksByJob.getOrInsert(job, []).push(time);
  }
  for (const { jobKey } of entries.filter(({ isCursor }) => isCursor)) {
    // Unlike a cursor, a claim has the key as the application spells it.
    const key = byJob.get(jobKey)?.job ?? jobKey;
    const progress = await progressOf(runtime, { key, backend, claimed: ticksByJob.get(key) ?? [] });
    const control = controlOf(key);
    const pausedAt = iso(control.decode(labels.get(control.key))?.paused);
    if (progress !== undefined) byJob.set(jobKey, { ...durableRow(key, progress), pausedAt });
  }
  const rows = [...byJob.values()].sort((a, b) => (a.job < b.job ? -1 : 1));
  if (asJson) return print(json(rows));
  if (rows.length === 0)
    return print(nothingFound(locks, 'No tick is claimed. A claim expires after maxDelay + maxClockSkew.'));
  const durableColumns = rows.some(({ state }) => state !== undefined) ? ['STATE', 'LAST SUCCESS', 'BACKLOG'] : [];
  return print(aligned([['JOB', 'LAST TICK', 'INSTANCE', ...durableColumns], ...rows.map(cellsOf)]));
}

function durableRow(job: string, { state, attempt, tick, instance, lastSuccess, backlog }: JobProgress): JobRow {
  return {
    job,
    lastTick: state === 'new' ? null : iso(tick),
    instance: instance || null,
    state,
    attempt,
    lastSuccess: iso(lastSuccess),
    backlogSince: iso(backlog.since),
    backlogExpired: backlog.since !== null && backlog.ticks === 0,
  };
}

function cellsOf(row: JobRow): string[] {
  const { job, lastTick, instance, state, attempt, pausedAt, lastSuccess, backlogSince, backlogExpired } = row;
  const cells = [job, lastTick ?? '-', instance ?? '-'];
  if (state === undefined) return cells;
  const outcome = (pausedAt ? 'paused, ' : '') + (attempt ? `${state} (attempt ${attempt})` : state);
  const backlog = backlogSince ? `since ${backlogSince}${backlogExpired ? ' (older than catchUp)' : ''}` : 'none';
  return [...cells, outcome, lastSuccess ?? '-', backlog];
}

function iso(time: number | null | undefined): string | null {
  return typeof time === 'number' ? new Date(time).toISOString() : null;
}
