// Deploys one application twice under the same load, without the package and with it, and counts what goes wrong.
import { expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../support/time.js';
import { Shop, type Instance, type Outcome, type Route } from './shop.js';
import type { Config } from './shop.worker.js';

jest.setTimeout(240_000);
// The client of the microservice logs each broken connection.
Logger.overrideLogger(false);

const ROUTES: readonly Route[] = ['plain', 'locked'];
const ROUNDS_BEFORE_SIGNAL = 20;
const ROUNDS_DURING_SLOW_WORK = 100;
const ROUND_MS = 10;
/** How long the clients wait for a process that has stopped replying. */
const PATIENCE_MS = 10_000;

type Faults = Record<'requests' | 'messages' | 'jobs' | 'events', Record<'lost' | 'failed', number>>;

/** Replaces an instance during slow work of each kind. Like a load balancer, the clients move on if it refuses them. */
async function deploy(variant: Pick<Config, 'hasPackage' | 'platform'>): Promise<Faults> {
  await using shop = await Shop.open(variant);
  const [old, next] = await Promise.all([shop.startInstance(), shop.startInstance()]);
  const outcomes = { request: [] as Promise<Outcome>[], message: [] as Promise<Outcome>[] };
  const send = (kind: 'request' | 'message', route: Route, id: string): Promise<Outcome> => {
    const sendTo = (instance: Instance) => instance[kind](route, id);
    const outcome = sendTo(old).then(async (first) =>
      first === 'refused' ? ((await sendTo(next)) as Outcome) : first,
    );
    outcomes[kind].push(outcome);
    return outcome;
  };
  /** Sends work of each kind, whether or not the earlier work has ended. */
  const round = async (id: string, kinds: readonly ('request' | 'message')[] = ['request', 'message']) => {
    for (const kind of kinds) for (const route of ROUTES) void send(kind, route, id);
    await Promise.all([shop.queue.add(id, {}), sleep(ROUND_MS)]);
  };
  /** Also waits for their replies. */
  const rounds = async (name: string, count: number) => {
    const [requests, messages] = [outcomes.request.length, outcomes.message.length];
    for (let index = 0; index < count; index += 1) await round(`${name}-${index}`);
    const sent = [...outcomes.request.slice(requests), ...outcomes.message.slice(messages)];
    await Promise.race([Promise.all(sent), sleep(PATIENCE_MS, undefined, { ref: false })]);
  };

  await old.process.remote.startWorker();
  await rounds('before', ROUNDS_BEFORE_SIGNAL);
  await round('slow');
  const kinds = ['job', ...ROUTES.flatMap((route) => [`${route} request`, `${route} message`])];
  await until(() => kinds.every((kind) => shop.steps().has(`${kind} slow starts`)));

  let hasEnded = false;
  const ended = old.process.terminate().finally(() => (hasEnded = true));
  // A connection that arrives together with the signal is reset by chance, with or without the package.
  for (let turn = 0; turn < 2; turn += 1) await old.process.remote.ping().catch(() => undefined);
  await next.process.remote.startWorker();
  await rounds('during', ROUNDS_DURING_SLOW_WORK);

  shop.release();
  // Any end of a process cuts off the messages in flight, so they now go one at a time. At most one is then lost, and
  // the run without the package loses its two slow ones.
  const messages = (async () => {
    for (let index = 0; !hasEnded; index += 1)
      await Promise.all([send('message', 'locked', `last-${index}`), sleep(ROUND_MS)]);
  })();
  for (let index = 0; !hasEnded; index += 1) await round(`last-${index}`, ['request']);
  expect(await ended).toBe('SIGTERM');
  await messages;

  await until(async () => (await shop.queue.getWaitingCount()) === 0);
  await next.process.remote.stopWorker();
  const [completed, steps] = [await shop.queue.getCompleted(), shop.steps()];
  const count = async (sent: Promise<Outcome>[]) => {
    const { lost = [], failed = [] } = Object.groupBy(await Promise.all(sent), (outcome) => outcome);
    return { lost: lost.length, failed: failed.length };
  };
  expect(completed.length).toBeGreaterThan(ROUNDS_DURING_SLOW_WORK);
  const unhandled = completed.filter(({ name }) => !steps.has(`event ${name} ends`));
  return {
    requests: await count(outcomes.request),
    messages: await count(outcomes.message),
    // A job that is still active has stalled, which BullMQ forgives only once.
    jobs: { lost: await shop.queue.getActiveCount(), failed: await shop.queue.getFailedCount() },
    events: { lost: unhandled.length, failed: 0 },
  };
}

it.each(['express', 'fastify'] as const)(
  'a deploy on %s loses and fails no more than without the package',
  async (platform) => {
    const without = await deploy({ platform, hasPackage: false });
    const withPackage = await deploy({ platform, hasPackage: true });

    // The deploy has hit the slow work.
    expect(Math.min(without.requests.lost, without.messages.lost)).toBeGreaterThanOrEqual(ROUTES.length);
    expect(without.jobs.lost).toBeGreaterThanOrEqual(1);
    const added = Object.entries(withPackage).flatMap(([kind, faults]) =>
      Object.entries(faults).flatMap(([fault, count]) => {
        const usual = without[kind as keyof Faults][fault as 'lost' | 'failed'];
        return count > usual ? [`${count} ${kind} ${fault}, instead of ${usual}`] : [];
      }),
    );
    expect(added).toEqual([]);
  },
);
