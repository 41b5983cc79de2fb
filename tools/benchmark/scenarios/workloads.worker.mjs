// The process of one contestant in workloads.mjs.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { closeAll, openOnEachNetwork } from '../contestants/index.mjs';
import { cpuTime } from '../support/cpu-time.mjs';
import { payloadOf } from '../support/payload.mjs';
import { serve } from '../support/worker.mjs';

/** Each is a list with a connection for each network. */
const instances = [];
/** Records outlive a process, whose ID can be reused. */
const PROCESS = randomBytes(4).toString('hex');
let lastKey = 0;
const newKey = () => `${PROCESS}-${(lastKey += 1)}`;
const repeat = (length, create) => Array.from({ length }, (_, index) => create(index));

/** A process without an HTTP server leaves a tick to the servers at first. For an older tick, it does not wait. */
const TICK_AGE_MS = 30_000;
let lastTick = 0;

/**
 * A workload has `steps`, which run one after another over the same keys. A step makes a `call(key, body)`, in which
 * `body` must be called `runs` times. An optional `check()` tests what is too slow to test in each call.
 */
const WORKLOADS = {
  locks([locks], { keys }) {
    const keysOf = (key) => repeat(keys, (index) => `${key}:${index}`);
    return {
      steps: [{ runs: 1, call: (key, body) => locks.withLock(keysOf(key), body) }],
      async check() {
        const all = keysOf(newKey());
        let holders = 0;
        async function hold() {
          assert.equal((holders += 1), 1, 'Calls with a common key have overlapped.');
          await sleep(30);
          holders -= 1;
        }
        await Promise.all([locks.withLock(all, hold), locks.withLock(all.slice(-1), hold)]);
      },
    };
  },

  /** No reader leaves before all hold the key. */
  readers([locks], { readers, oneByOne }) {
    async function call(key, body) {
      const reads = [];
      let leave;
      const allHold = new Promise((resolve) => (leave = resolve));
      const arrive = () =>
        new Promise((holds, fails) => {
          const read = () =>
            body()
              .then(holds)
              .then(() => allHold);
          reads.push(locks.withLock(key, read, { mode: 'shared' }));
          reads.at(-1).catch(fails);
        });
      if (oneByOne) for (let reader = 0; reader < readers; reader += 1) await arrive();
      else await Promise.all(repeat(readers, arrive));
      leave();
      await Promise.all(reads);
    }
    return { steps: [{ runs: readers, call }] };
  },

  once([records], { kB }) {
    const payload = payloadOf(kB);
    async function call(key, body) {
      const result = await records.runOnce(key, payload, () => body().then(() => payload));
      assert.equal(result.lines.length, payload.lines.length);
    }
    return {
      steps: [
        { name: 'first call', runs: 1, call },
        { name: 'replay', runs: 0, call },
      ],
    };
  },

  /** One tick, at which every instance fires every job. */
  jobs(schedulers, { jobs, options }) {
    const names = repeat(jobs, newKey);
    function call(_, body) {
      lastTick = Math.max(lastTick + 1, Date.now() - TICK_AGE_MS);
      const settings = { ...options, tick: new Date(lastTick) };
      return Promise.all(schedulers.flatMap((each) => names.map((name) => each.runJob(name, settings, body))));
    }
    return { steps: [{ runs: jobs, call }] };
  },
};

/** A workload keeps its state between turns, as an application keeps the names of its jobs. */
const prepared = new Map();

async function open({ contestant, context, instances: count }) {
  while (instances.length < count) instances.push(await openOnEachNetwork(contestant, context));
}

async function check(load) {
  const connectionsOn = (network) => instances.map((connections) => connections[network]);
  const byNetwork = repeat(instances[0].length, (network) => WORKLOADS[load.workload](connectionsOn(network), load));
  prepared.set(load.label, byNetwork);
  for (const workload of byNetwork) await workload.check?.();
}

async function run({ label, network, callers = 1, durationMs }) {
  const { steps } = prepared.get(label)[network];
  const end = performance.now() + durationMs / steps.length;
  const keys = [];
  const results = [];
  for (const step of steps) {
    let [calls, runs] = [0, 0];
    const body = async () => void (runs += 1);
    async function callRepeatedly() {
      for (;;) {
        if (step === steps[0] && (calls < callers || performance.now() < end)) keys.push(newKey());
        if (calls === keys.length) return;
        await step.call(keys[calls++], body);
      }
    }
    const [start, cpuBefore] = [performance.now(), cpuTime()];
    await Promise.all(repeat(callers, callRepeatedly));
    const row = step.name ? `${label}, ${step.name}` : label;
    results.push({ row, calls, runs, elapsedUs: (performance.now() - start) * 1000, cpuUs: cpuTime() - cpuBefore });
    assert.equal(runs, step.runs * calls, `${row}: ${calls} calls have run their callbacks ${runs} times.`);
  }
  return results;
}

serve({ open, check, run, close: () => closeAll(instances.flat()) });
