// Disturbs the network between the claim of a tick and its lock. The other instances have skipped the tick by then.
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { createLockService } from '../../../lib/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import type { TcpProxy } from '../../../tools/servers/tcp-proxy.js';
import { createStore, type StoreConfig } from '../suite/stores.js';
import { NETWORKED_TARGETS, type Deployment } from '../suite/targets.js';

const FAULTS: Record<string, (proxy: TcpProxy) => void> = {
  'a late request': (proxy) => proxy.blackHole(),
  'a lost reply': (proxy) => proxy.dropReplies(),
  'a refused connection': (proxy) => proxy.cut(),
};

// One target for each store.
const targets = NETWORKED_TARGETS.filter(
  ({ name, server }) => hasServer(server) && !/node-redis|sentinel|cluster|replica-set/.test(name),
);

describe.each(targets)('a claimed tick on $name', (target) => {
  let deployment: Deployment;
  beforeAll(async () => {
    deployment = await target.deploy();
  }, 120_000);
  afterAll(async () => {
    await deployment.stop();
  });

  it.each(Object.entries(FAULTS))('runs after %s', async (name, disturb) => {
    const { proxies } = deployment.load!;
    // Without a client of the application, which would stay open.
    const config = { ...deployment.stores[0]!, library: undefined } as StoreConfig;
    const store = await createStore(config, false);
    const acquire = store.acquire.bind(store);
    let hasFailed = false;
    const heal = (): void => {
      if (hasFailed) return;
      hasFailed = true;
      for (const proxy of proxies) {
        // TCP leaves no hole in a stream.
        if (name === 'a lost reply') proxy.cut();
        proxy.heal();
      }
    };
    jest.spyOn(store, 'acquire').mockImplementation((request) => {
      if (request.key !== name || hasFailed) return acquire(request);
      proxies.forEach(disturb);
      const result = acquire(request);
      result.catch(heal);
      return result;
    });

    await using locks = await createLockService({ store, logger: false });
    const result = await locks.runJob(name, { tick: new Date(), withoutOverlapping: true }, () => 'ran');
    expect({ result, hasFailed }).toEqual({ result: 'ran', hasFailed: true });
  });
});
