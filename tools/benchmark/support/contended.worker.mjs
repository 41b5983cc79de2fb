// One of the processes of `Workers` in contended.mjs.
import { setTimeout as sleep } from 'node:timers/promises';
import { contestants } from '../contestants/index.mjs';
import { serve } from './worker.mjs';

const WARM_UP_MS = 100;

let contestant;

async function open({ name, context }) {
  await close();
  contestant = await contestants[name](context);
  const until = performance.now() + WARM_UP_MS;
  const warmUp = async (key) => {
    while (performance.now() < until) await contestant.withLock(key, () => sleep(1));
  };
  // The contended key opens the notification channel, and the others open pooled connections.
  await Promise.all(['warm', `warm:${process.pid}:1`, `warm:${process.pid}:2`].map(warmUp));
}

async function close() {
  await contestant?.close();
}

async function run({ key, start, duration, callers, pause, perSecond, hold, options }) {
  const now = () => Number(process.hrtime.bigint() - start) / 1e6;
  const limit = options?.mode === 'shared' ? Infinity : (options?.permits ?? 1);
  const calls = [];

  async function call() {
    const record = { called: now(), limit };
    calls.push(record);
    const body = async () => {
      record.from = now();
      // After the end, the queue drains without holding.
      if (record.from < duration) await sleep(hold);
      record.to = now();
    };
    await contestant.withLock(key, body, options).catch((error) => (record.error = error.code ?? error.message));
  }

  async function callRepeatedly() {
    while (now() < duration) {
      if (pause) await sleep(pause);
      await call();
    }
  }

  await sleep(Math.max(0, -now()));
  const running = Array.from({ length: callers ?? 0 }, callRepeatedly);
  if (perSecond) {
    const interval = 1000 / perSecond;
    // The random phase keeps processes from calling in lockstep.
    for (let due = Math.random() * interval; due < duration; due += interval) {
      if (due > now()) await sleep(due - now());
      running.push(call());
    }
  }
  await Promise.all(running);
  return calls;
}

serve({ open, run, close });
