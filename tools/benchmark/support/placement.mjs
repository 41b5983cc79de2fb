import { execFileSync } from 'node:child_process';
import { availableParallelism } from 'node:os';

/**
 * Divides the CPUs between the servers and the measured process. The time of a call depends on whether both run on one
 * CPU, and the scheduler would decide that differently for each contestant.
 *
 * @returns `undefined` if there is only one CPU, or no `taskset` (Linux has it)
 */
export function placement() {
  if (availableParallelism() < 2) return undefined;
  try {
    const all = ofProcess(process.pid);
    return { all, servers: withoutLast(all), client: lastOf(all) };
  } catch {
    return undefined;
  }
}

/** Lets a process, with all of its threads, run on `processors` only. What it starts from then on does so too. */
export function place(pid, processors) {
  execFileSync('taskset', ['-apc', processors, String(pid)], { stdio: 'ignore' });
}

function ofProcess(pid) {
  const answer = execFileSync('taskset', ['-pc', String(pid)], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  return answer.trim().split(' ').at(-1);
}

/** `0-3,6` is five numbers. */
function numbers(list) {
  return list.split(',').flatMap((range) => {
    const [first, last = first] = range.split('-').map(Number);
    return Array.from({ length: last - first + 1 }, (_, index) => first + index);
  });
}

const lastOf = (list) => String(numbers(list).at(-1));
const withoutLast = (list) => numbers(list).slice(0, -1).join(',');
