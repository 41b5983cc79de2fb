// The commands `failures`, `rerun`, `pause` and `resume`.
import { listJobs, OperatedJob, type JobStatus } from '../jobs/job-operations.js';
import type { LockService } from '../lock.service.js';
import { tickIn } from './arguments.js';
import { aligned, json, print, storeLine } from './terminal.js';

export type JobOperation = 'failures' | 'rerun' | 'pause' | 'resume';

export async function operateJob(
  { runtime }: LockService,
  command: JobOperation,
  key: string,
  options: { readonly limit: number; readonly json: boolean; readonly tick?: string | undefined },
): Promise<number> {
  const find = () => OperatedJob.find(runtime, key, undefined, command);
  const name = `"${key}"`;
  if (command === 'pause') {
    await (await find()).pause();
    return print(`${name} is paused until you run resume. A run that has started goes on.`);
  }
  if (command === 'resume') {
    await (await find()).resume();
    return print(`${name} was resumed. Its missed ticks run as far as its catchUp reaches.`);
  }
  if (command === 'rerun') {
    const [tick, job] = [tickIn(options.tick), await find()];
    await job.rerun(tick, command);
    const when =
      (await job.status()).pausedAt === undefined ? 'an instance with the job is free' : 'the job is resumed';
    return print(`The tick of ${name} runs again as soon as ${when}. A success removes it from the list of failures.`);
  }

  const { limit } = options;
  const jobs = key === '' ? await listJobs(runtime, { prefix: '', limit }) : [await (await find()).status()];
  if (key === '' && jobs.length === limit) console.error(`Only ${limit} jobs were read. Raise --limit, or pass a key.`);
  const rows = jobs.flatMap(rowsOf);
  if (options.json) return print(json(rows));
  if (rows.length === 0) return print(['No tick has failed.', storeLine(runtime.backend(undefined, command).store)]);
  const cells = rows.map((row) => Object.values(row).map((value) => String(value ?? '-')));
  return print(aligned([['JOB', 'TICK', 'REASON', 'ATTEMPTS', 'INSTANCE', 'RERUN', 'ERROR'], ...cells]));
}

function rowsOf({ key: job, failedTicks }: JobStatus): Record<string, string | number | null>[] {
  return failedTicks.map(({ scheduledAt, reason, attempts, instance, rerun = null, error = null }) => {
    return { job, tick: new Date(scheduledAt).toISOString(), reason, attempts, instance, rerun, error };
  });
}
