import { unlessAborted } from '../../../utils/cancellation.js';
import { section } from '../../../utils/pages.js';
import { checkRisks, crashRisk, EFFECT_OF_LOSS } from '../../common/data-loss.js';
import type { Opening } from '../../common/lifecycle.js';
import { closedError } from '../../common/store-errors.js';
import { closeDriver, driverFor } from '../client/driver-factory.js';
import type { BatchScript } from '../client/redis-batches.js';
import { isIoredisCluster, isNodeRedisCluster, isSentinelClient } from '../client/redis-client.js';
import { keyPatternOf, RedisConnection } from '../client/redis-connection.js';
import { describeClient, type RedisDriver } from '../client/redis-driver.js';
import { infoField } from '../client/redis-script.js';
import { Subscriptions } from '../client/redis-subscriptions.js';
import {
  detectHashSlots,
  evictionRisks,
  readInfo,
  requirePrimary,
  requireSameDatabase,
  slotsScript,
  unreported,
} from '../client/server-checks.js';
import type { RedisSettings } from './redis-options.js';
import { Replicas } from './redis-replicas.js';

const SNAPSHOTS_ONLY = {
  setting: 'neither an append-only file nor a replica',
  fix:
    `Follow ${section('Turning on appendonly', 'guides/production.md')}, because a restart with that setting alone deletes all keys. ` +
    "On a managed Redis, add a replica or turn on data persistence in the provider's console",
};

const LOST_REPLICA = {
  setting: 'no append-only file, and no replica any more',
  fix: `Restore the replica, or follow ${section('Turning on appendonly', 'guides/production.md')}`,
};

/** This many keys miss a primary that has 1 % of the slots with a probability of 1 in 30,000. */
const SAMPLED_KEYS = 1_024;

/** With their default settings, Sentinel takes over 30 s for a failover, and Cluster about 25 s. */
const FAILOVER_TTL_MS = 70_000;

type Kept = keyof typeof EFFECT_OF_LOSS;

interface Findings {
  readonly risks: readonly string[];
  /** Risks that follow from an incident, during which instances must still start. */
  readonly incidents: readonly string[];
}

interface StoreProfile {
  readonly keeps: 'locks' | 'records';
  readonly batch: BatchScript;
  /** The common prefix of the store's keys. */
  readonly keyStart: string;
  /** Returns a key's name in Redis. */
  readonly nameOf: (key: string) => string;
  readonly warn: (warning: string) => void;
}

/** The request and pub/sub connections of an open store, and their start-up checks. */
export class StoreConnections {
  readonly subscriptions: Subscriptions;
  readonly replicas: Replicas;

  private constructor(
    readonly driver: RedisDriver,
    readonly requests: RedisConnection,
    private readonly settings: RedisSettings,
    private readonly profile: StoreProfile,
  ) {
    const { commandTimeout: timeout, pollInterval } = settings;
    this.replicas = new Replicas(requests, settings.waitReplicas, profile);
    this.subscriptions = new Subscriptions(requests, {
      timeout,
      pollInterval,
      key: profile.nameOf('probe'),
      warn: profile.warn,
    });
  }

  static async open<T>(
    settings: RedisSettings,
    profile: StoreProfile,
    { signal, onRetry }: Opening,
    setUp: (connections: StoreConnections) => Promise<T>,
  ): Promise<T> {
    const { source, connectTimeout } = settings;
    const driver = await driverFor(source, settings);
    const keyPattern = keyPatternOf(driver, profile.keyStart);
    // Only records are large enough to fill a link.
    const awaitsBacklog = profile.keeps === 'records';
    const connection = new RedisConnection(driver, settings.commandTimeout, profile.batch, keyPattern, awaitsBacklog);
    let connections: StoreConnections | undefined;
    try {
      const opened = connection.readiness.wait({ timeout: connectTimeout, onRetry }).then(() => {
        connections = new StoreConnections(driver, connection, settings, profile);
        return setUp(connections);
      });
      return await unlessAborted(opened, signal);
    } catch (error) {
      connections?.subscriptions.destroy();
      connection.close(closedError('redis'));
      driver.destroy();
      throw error;
    }
  }

  get description(): string {
    return `${describeClient(this.driver)}, prefix "${this.settings.prefix}"`;
  }

  detectHashSlots(): Promise<void> {
    return detectHashSlots(this.driver, (keys) => this.requests.run(slotsScript, keys.map(this.profile.nameOf), []), {
      kind: 'client',
      text: 'Pass a Cluster of ioredis or iovalkey, or the result of createCluster() of node-redis, as the client.',
    });
  }

  /** `name` is a probe key that the store has just written. */
  requireSameDatabase(name: string): Promise<void> {
    const { source, connectTimeout } = this.settings;
    return requireSameDatabase(source, this.requests, name, connectTimeout);
  }

  /** Refuses a server that can lose locks or records, unless that is accepted. Returns the warnings. */
  async check(): Promise<readonly string[]> {
    const probe = this.profile.nameOf('probe');
    const findings = await this.#examineAll(this.profile.keeps);
    const warnings = this.#judge([...findings, { risks: await requirePrimary(this.requests, probe), incidents: [] }]);
    await this.replicas.open(probe);
    return warnings;
  }

  /** Applies the rules for records to a lock store, for durable jobs. */
  async checkDurability(): Promise<readonly string[]> {
    return this.#judge(await this.#examineAll('progress of durable jobs'));
  }

  #judge(findings: readonly Findings[]): readonly string[] {
    const { settings } = this;
    const risks = findings.flatMap((each) => each.risks);
    const incidents = settings.allowDataLoss ? [] : findings.flatMap((each) => each.incidents);
    return [...checkRisks(risks, settings, settings.callSite), ...incidents];
  }

  #examineAll(keeps: Kept): Promise<Findings[]> {
    const { driver, profile } = this;
    const probe = profile.nameOf('probe');
    const others = new Map<string | undefined, string>();
    for (let index = 0; driver.clustered && index < SAMPLED_KEYS; index += 1) {
      const name = profile.nameOf(`probe:${index}`);
      others.set(driver.nodeAddress?.(name), name);
    }
    others.delete(driver.nodeAddress?.(probe));
    return Promise.all([
      this.#examine(probe, keeps),
      // A cluster serves its other slots while a primary is down.
      ...[...others.values()].map((name) =>
        this.#examine(name, keeps).catch((): Findings => ({ risks: [], incidents: [] })),
      ),
    ]);
  }

  async #examine(name: string, keeps: Kept): Promise<Findings> {
    const address = this.driver.nodeAddress?.(name) ?? this.driver.address;
    const sections = keeps === 'locks' ? ['memory'] : ['memory', 'replication', 'persistence'];
    const info = (await Promise.all(sections.map((each) => readInfo(this.requests, name, each)))).join('\n');
    const risks = keeps === this.profile.keeps ? evictionRisks(info, address, keeps) : [];
    const copies = ['aof_enabled', 'connected_slaves'];
    if (keeps === 'locks' || copies.some((each) => Number(infoField(info, each)) > 0)) return { risks, incidents: [] };
    const hidden = copies.filter((each) => infoField(info, each) === undefined).join(' or ');
    // Only a server that has had a replica, or been one, has an offset. It outlasts the backlog.
    const hasReplicated = ['repl_backlog_active', 'master_repl_offset'].some(
      (each) => Number(infoField(info, each)) > 0,
    );
    const risk = hidden
      ? unreported(address, hidden, `a crash may lose the latest ${keeps}, and ${EFFECT_OF_LOSS[keeps]}`)
      : crashRisk(`redis at ${address}`, keeps, hasReplicated ? LOST_REPLICA : SNAPSHOTS_ONLY);
    return hasReplicated ? { risks, incidents: [risk] } : { risks: [...risks, risk], incidents: [] };
  }

  async close(): Promise<void> {
    this.subscriptions.destroy();
    this.requests.close(closedError('redis'));
    await closeDriver(this.driver, this.settings.commandTimeout);
  }
}

/** With a plain client, a cluster is detected only when the store opens. */
export function isClustered({ source }: RedisSettings, connections: StoreConnections | undefined): boolean {
  if (connections) return connections.driver.clustered;
  return 'client' in source && (isIoredisCluster(source.client) || isNodeRedisCluster(source.client));
}

export function defaultTtlOf(settings: RedisSettings, connections: StoreConnections | undefined): number | undefined {
  const { source } = settings;
  const failsOver = isClustered(settings, connections) || ('client' in source && isSentinelClient(source.client));
  return failsOver ? FAILOVER_TTL_MS : undefined;
}
