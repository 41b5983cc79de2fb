import { make, showAll, write } from './dom.js';
import { nameOf, showList } from './side.js';
import { count, duration, time } from './words.js';

/** @param onAction receives a job, an action, and the tick of a `rerun` */
export function showJobs({ jobs, stores, instance }, onAction) {
  const linesOf = ({ lastTick, nextTick, lastFailure, ownRuns, running, progress, status }) => ({
    paused: status?.pausedAt && `paused since ${time(status.pausedAt)}`,
    ...(progress ? progressLines(progress) : lastTickLines(lastTick, instance)),
    next: nextTick !== null && !status?.pausedAt && `next tick ${time(nextTick)}`,
    own: ownRuns && ownRunsText(instance, ownRuns),
    running: running && !(ownRuns && running.holder === instance) && lockText(running),
    failure: lastFailure && `last failure seen by ${instance}: ${time(lastFailure.time)}`,
    error: lastFailure?.error,
  });
  showList('jobs', jobs, stores, linesOf, (job, parent) =>
    showAll(parent, controlsOf(job), {
      idOf: ({ id }) => id,
      create: () =>
        make('p', { class: 'control' }, make('span', { class: 'lines' }), make('button', { type: 'button' })),
      update: ({ children: [text, button] }, { action, label, description = '', tick, isDisabled = false }) => {
        write(text, description);
        write(button, label);
        button.ariaLabel = `${label} ${job.name}${tick === undefined ? '' : `, tick ${time(tick)}`}`;
        button.disabled = isDisabled;
        button.onclick = () => onAction(job, action, tick);
      },
    }),
  );
}

function controlsOf({ status }) {
  if (status === undefined) return [];
  const reruns = status.failedTicks.toReversed().map((failed) => ({
    ...{ id: String(failed.scheduledAt), action: 'rerun', label: 'Rerun', tick: failed.scheduledAt },
    description: failureText(failed),
    isDisabled: failed.rerun !== undefined,
  }));
  const pause = status.pausedAt ? { action: 'resume', label: 'Resume job' } : { action: 'pause', label: 'Pause job' };
  return [{ id: 'pause', ...pause }, ...reruns];
}

function failureText({ scheduledAt, reason, attempts, instance, error, rerun }) {
  const runs = attempts > 0 ? ` after ${count(attempts, 'attempt')} on ${instance}` : '';
  return [`tick ${time(scheduledAt)} ${reason}${runs}`, error, rerun && `rerun ${rerun}`].filter(Boolean).join('\n');
}

function ownRunsText(instance, { count: runs, age }) {
  const lasted = `for ${duration(age)}`;
  return runs > 1 ? `${runs} runs now on ${instance}, the oldest ${lasted}` : `runs now on ${instance}, ${lasted}`;
}

/** The lock of a run outlasts a crash of its process, so only the lock is known. */
function lockText({ holder, age }) {
  return `a run on ${nameOf(holder)} has held the lock for ${age === null ? 'an unknown time' : duration(age)}`;
}

function lastTickLines(lastTick, here) {
  if (lastTick === null) return { tick: `no tick since ${here} started` };
  const { outcome, instance } = lastTick;
  const text = {
    due: `not started on ${here}`,
    claimed: `claimed by ${nameOf(instance)}, outcome not known on ${here}`,
    overlap: `skipped, because an earlier run had not ended on ${nameOf(instance)}`,
  }[outcome];
  const name = outcome === 'failed' ? 'problem' : 'tick';
  return { [name]: `last tick ${time(lastTick.time)}: ${text ?? `${outcome} on ${instance}`}` };
}

function progressLines({ tick, attempt, state, instance, lastSuccess, backlog }) {
  const outcome = {
    running: 'in progress',
    interrupted: 'interrupted',
    retrying: 'failed, to be retried',
    failed: 'failed, no retry left',
  }[state];
  const name = state === 'running' ? 'tick' : 'problem';
  return {
    [name]: outcome && `tick ${time(tick)}, attempt ${attempt} on ${instance}: ${outcome}`,
    success: lastSuccess === null ? 'no success yet' : `last success: tick ${time(lastSuccess)}`,
    backlog: backlogText(backlog),
  };
}

function backlogText({ since, ticks, isExact }) {
  if (since === null) return isExact ? 'no backlog' : '';
  if (ticks === 0) return `backlog since ${time(since)}, which is older than catchUp`;
  return `backlog of ${isExact ? '' : 'at least '}${count(ticks, 'tick')}, since ${time(since)}`;
}
