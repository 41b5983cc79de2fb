import { setTimeout as sleep } from 'node:timers/promises';
import type { ReplicatedServer } from '../../../tools/servers/replicated-server.js';
import type { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../tools/servers/test-server.js';
import type { SeededRandom } from '../../support/workers/seeded-random.js';
import type { Fleet, Worker } from './fleet.js';
import type { Effect } from './history.js';
import { TTL_MS } from './workloads.js';

export interface NemesisContext {
  readonly random: SeededRandom;
  readonly fleet: Fleet;
  /** Returns the worker that was the last to acquire `key`. */
  holderOf(key: string): Worker;
}

/** Causes one kind of fault. */
export interface Nemesis {
  readonly name: string;
  readonly effect?: Effect | undefined;
  /** Resolves when the fault is healed. The run replaces killed workers. */
  run(context: NemesisContext): Promise<unknown>;
}

type Choose<T> = (random: SeededRandom) => T | Promise<T>;

/** Waits for less than a lease one time in four, and otherwise for longer than one. */
export function outage(random: SeededRandom): Promise<void> {
  return sleep(TTL_MS * (random.next() < 0.25 ? random.between(0.2, 0.6) : random.between(1.5, 3)));
}

export const CLIENT_NEMESES: readonly Nemesis[] = [
  {
    name: 'kill-client',
    run: ({ random, fleet, holderOf }) => fleet.kill(holderOf(random.pick(['mutex', 'leader', 'counter']))),
  },
  {
    name: 'pause-client',
    async run({ random, holderOf }) {
      const { process } = holderOf(random.pick(['leader', 'counter', 'counter']));
      process.pause();
      await outage(random);
      process.resume();
    },
  },
];

/** @param choose returns the proxies that one fault affects */
export function networkNemeses(choose: Choose<readonly TcpProxy[]>): Nemesis[] {
  const nemesis = (name: string, fault: (proxy: TcpProxy, over: Promise<void>) => unknown): Nemesis => ({
    name,
    async run({ random }) {
      const proxies = await choose(random);
      const over = outage(random);
      await Promise.all(proxies.map((proxy) => fault(proxy, over)));
    },
  });
  return [
    nemesis('partition', async (proxy, over) => {
      proxy.blackHole();
      await over;
      proxy.heal();
    }),
    nemesis('latency', async (proxy, over) => {
      proxy.roundTrip = TTL_MS / 4;
      await over;
      proxy.roundTrip = 0;
    }),
    nemesis('lost-replies', async (proxy, over) => {
      proxy.dropReplies();
      await over;
      // TCP never continues a stream after a gap.
      proxy.cut();
      proxy.heal();
    }),
    nemesis('reset', async (proxy, over) => {
      proxy.cut();
      await over;
      proxy.heal();
    }),
    nemesis('half-open', (proxy) => proxy.halfOpen()),
  ];
}

export function pauseServer(choose: Choose<TestServer>, effect?: Effect): Nemesis {
  return {
    name: 'pause-server',
    effect,
    async run({ random }) {
      const server = await choose(random);
      await server.pause();
      await outage(random);
      server.resume();
    },
  };
}

/** Kills a server, and starts it again after a while. */
export function restartServer(choose: Choose<TestServer>, effect?: Effect): Nemesis {
  return {
    name: 'restart',
    effect,
    async run({ random }) {
      const server = await choose(random);
      await server.kill();
      await outage(random);
      await server.run();
    },
  };
}

/** @param restart the effect of a restart, which depends on whether the server persists its data */
export function replicationNemeses(servers: ReplicatedServer, restart?: Effect): Nemesis[] {
  return [
    pauseServer(() => servers.primary),
    restartServer(() => servers.primary, restart),
    { name: 'switchover', run: () => servers.switchover() },
    {
      name: 'failover',
      effect: 'data loss',
      async run({ random }) {
        await servers.stopReplication();
        await outage(random);
        await servers.failover();
      },
    },
  ];
}
