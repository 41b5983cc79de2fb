// Usage: npm run test:failover -- [--store NAME]
//
// Kills or freezes the primary or leader of each clustered store, with no timing option set on either side. Then
// starts new instances while each member is frozen in turn.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { LockErrorCode, isLockError, type Lock } from '../../../lib/index.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { tableOf } from '../suite/results.js';
import { closeClients, type StoreConfig } from '../suite/stores.js';
import { FAULTS, TARGETS, type Deployment, type Fault, type Target } from './deployments.js';
import { Instance, startWithFrozenMembers, type Starts } from './starts.js';

/** The clients start a second apart, so that the fault meets their leases at every point of a renewal interval. */
const CLIENTS = 12;
const START_INTERVAL_MS = 1_000;
/** Longer than the slowest failover, plus a lease. */
const OBSERVATION_MS = 80_000;
/** No call may fail during the last part of the observation. */
const STEADY_MS = 10_000;
const CALL_INTERVAL_MS = 250;

interface Result {
  readonly target: string;
  readonly fault: Fault;
  readonly lost: number;
  /** The locks that were granted to another client before their holder was notified. */
  readonly overlaps: number;
  /** The time from the fault until the last failure of a call, in ms. */
  readonly outage: number;
  readonly passed: boolean;
}

const TABLE = tableOf<Result>({
  Store: ({ target }) => target,
  Fault: ({ fault }) => fault,
  'Locks lost': ({ lost }) => `${lost} of ${CLIENTS}`,
  Overlaps: ({ overlaps }) => overlaps,
  'Calls failed for': ({ outage }) => `${Math.round(outage / 1_000)} s`,
  Verdict: ({ passed }) => (passed ? 'passed' : 'FAILED'),
});

const STARTS_TABLE = tableOf<Starts & { readonly target: string }>({
  Store: ({ target, config }) => ('library' in config ? `${target}, ${config.library}` : target),
  'Failed starts': ({ failures, count }) => `${failures.length} of ${count}`,
  'Slowest start': ({ slowest }) => `${(slowest / 1_000).toFixed(1)} s`,
  Verdict: ({ failures }) => (failures.length === 0 ? 'passed' : `FAILED: ${String(failures[0])}`),
});

/** Holds one lock throughout, and makes short calls beside it. */
class Client {
  overlaps = 0;
  lastFailure = -Infinity;

  private constructor(
    readonly instance: Instance,
    readonly held: Lock,
    private readonly callKey: string,
  ) {}

  static async start(config: StoreConfig, deployment: Deployment): Promise<Client> {
    const instance = await Instance.start(config);
    const key = await affectedKey(deployment);
    return new Client(instance, await instance.locks.acquire(key), await affectedKey(deployment));
  }

  /** Until `end`, locks a free key, writes records, and tries to take the key of `rival`. */
  async run(rival: Client, end: number): Promise<void> {
    const repeat = async (call: () => Promise<unknown>): Promise<void> => {
      while (performance.now() < end) {
        await call().catch((error: unknown) => {
          if (!isLockError(error, LockErrorCode.Contended)) this.lastFailure = performance.now();
        });
        await sleep(CALL_INTERVAL_MS);
      }
    };
    const { key, signal } = rival.held;
    const { locks } = this.instance;
    await Promise.all([
      repeat(() => locks.withLock(this.callKey, { wait: 0 }, () => undefined)),
      repeat(() => locks.withLock(key, { wait: 0 }, () => (this.overlaps ||= Number(!signal.aborted)))),
      repeat(() => this.instance.writeRecord()),
    ]);
  }
}

async function affectedKey(deployment: Deployment): Promise<string> {
  const key = randomUUID();
  return (await deployment.serves?.(key)) === false ? affectedKey(deployment) : key;
}

async function run(target: Target, fault: Fault): Promise<Result> {
  const deployment = await target.deploy();
  const { stores } = deployment;
  const clients: Client[] = [];
  try {
    for (let index = 0; index < CLIENTS; index += 1) {
      clients.push(await Client.start(stores[index % stores.length]!, deployment));
      await sleep(START_INTERVAL_MS);
    }
    const start = performance.now();
    const calls = clients.map((client, index) => client.run(clients.at(index - 1)!, start + OBSERVATION_MS));
    await Promise.all([deployment.fail(fault), ...calls]);

    const lost = clients.filter(({ held }) => held.signal.aborted).length;
    const overlaps = clients.reduce((sum, client) => sum + client.overlaps, 0);
    const outage = Math.max(0, ...clients.map(({ lastFailure }) => lastFailure - start));
    const { survivesFailover } = clients[0]!.instance.locks.guarantees();
    // Every held lock had been replicated, so even the stores that do not survive a failover may not grant one twice.
    const passed = overlaps === 0 && outage < OBSERVATION_MS - STEADY_MS && (lost === 0 || !survivesFailover);
    return { target: target.name, fault, lost, overlaps, outage, passed };
  } finally {
    await Promise.all(clients.map(({ instance }) => instance.close()));
    await deployment.stop();
  }
}

function findTargets(store: string): Target[] {
  const found = TARGETS.filter(({ name, server }) => store === name || store === server);
  if (found.length > 0) return found;
  throw new Error(`--store is "${store}", but must be one of: ${TARGETS.map(({ name }) => name).join(', ')}.`);
}

// Without a handler, a signal would skip the 'exit' listener that kills the servers.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

const { values } = parseArgs({ options: { store: { type: 'string', multiple: true } } });
const targets = values.store?.flatMap(findTargets) ?? TARGETS;
const missing = targets.filter(({ server }) => !hasServer(server)).map(({ name }) => name);
if (missing.length > 0) throw new Error(`There is no server for ${missing.join(', ')}. Run: npm run setup:servers`);

console.log(TABLE.header);
const results: Result[] = [];
for (const target of targets) {
  for (const result of await Promise.all(FAULTS.map((fault) => run(target, fault)))) {
    console.log(TABLE.row(result));
    results.push(result);
  }
  closeClients();
}

console.log(`\n${STARTS_TABLE.header}`);
const starts: Starts[] = [];
for (const target of targets) {
  const deployment = await target.deploy();
  for (const result of await startWithFrozenMembers(deployment).finally(() => deployment.stop())) {
    console.log(STARTS_TABLE.row({ ...result, target: target.name }));
    starts.push(result);
  }
}

const hasPassed = results.every(({ passed }) => passed) && starts.every(({ failures }) => failures.length === 0);
// A node-redis client that was connecting to a frozen server keeps its socket.
process.exit(hasPassed ? 0 : 1);
