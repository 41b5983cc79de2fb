import { setTimeout as sleep } from 'node:timers/promises';
import type { Document } from 'mongodb';
import { MongodbServer } from './mongodb-server.js';
import { startAll } from './server-process.js';

const NAME = 'locks';
const ELECTION_LIMIT_MS = 60_000;

/** Settings with which a failover takes about two seconds instead of twelve. */
export const FAST_ELECTIONS = { electionTimeoutMillis: 1_500, heartbeatIntervalMillis: 250 };

/** A replica set whose members all hold data. */
export class MongodbReplicaSet {
  private constructor(readonly members: readonly MongodbServer[]) {}

  /** @param settings the `settings` of the set's configuration */
  static async start(settings: Document = {}, size = 3): Promise<MongodbReplicaSet> {
    const args = ['--replSet', NAME, '--oplogSize', '64'];
    const set = new MongodbReplicaSet(await startAll(size, () => MongodbServer.start({ args })));
    try {
      const members = set.members.map(({ host }, _id) => ({ _id, host }));
      await set.members[0]!.command({ replSetInitiate: { _id: NAME, members, settings } });
      const primary = await set.primary();
      // Returns when all members replicate.
      await primary.command({ create: 'ready', writeConcern: { w: size, wtimeout: ELECTION_LIMIT_MS } }, 'set');
      return set;
    } catch (error) {
      await set.stop();
      throw error;
    }
  }

  get url(): string {
    return `mongodb://${this.members.map(({ host }) => host).join(',')}/locks?replicaSet=${NAME}`;
  }

  /** Waits for a member that accepts writes. */
  async primary(): Promise<MongodbServer> {
    const limit = performance.now() + ELECTION_LIMIT_MS;
    while (performance.now() < limit) {
      for (const member of this.members) {
        const hello = await member.command({ hello: 1 }).catch(() => undefined);
        if (hello?.['isWritablePrimary'] === true) return member;
      }
      await sleep(100);
    }
    throw new Error('the replica set has elected no primary');
  }

  async secondaries(): Promise<MongodbServer[]> {
    const primary = await this.primary();
    return this.members.filter((member) => member !== primary);
  }

  /** Hands over to a secondary, as a rolling upgrade does. */
  async stepDown(): Promise<void> {
    await (await this.primary()).command({ replSetStepDown: 5, secondaryCatchUpPeriodSecs: 4, force: true });
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
  }
}
