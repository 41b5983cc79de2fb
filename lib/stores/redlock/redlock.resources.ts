import { LockUnavailableError } from '../../core/errors/index.js';
import type { ClientResources } from '../redis-client/client.store.js';
import { driverFor } from '../redis-client/driver-of.js';
import { within } from '../shared/bounded.js';
import type { Opening } from '../shared/opened.js';
import { unlessAborted } from '../../utils/unless-aborted.js';
import { poll } from './quorum-call.js';
import { RedlockLocks } from './redlock.locks.js';
import { RedlockNode } from './redlock.node.js';
import { PLACE, type RedlockSettings } from './redlock.options.js';
import { RedlockNames } from './redlock.scripts.js';
import { noQuorum } from './redlock.verdict.js';
import { RedlockWakeUps } from './redlock.wake-ups.js';

/** How long nodes are waited for that are late when a majority is there, in ms. */
const PATIENCE = 500;
/** The shortest time after which a connection of our own that says nothing is made again, in ms: a third of it. */
const SILENCE = 1_000;
const ONE_NODE =
  'there is one node, which is no quorum. Use this only while some instances still lock with the redlock package; then use redisStore.';

/** Everything that exists from a successful open() to close(). */
export class RedlockResources implements ClientResources {
  /** Of one node alone, and of nodes that take no part yet. */
  warnings: readonly string[] = [];
  readonly locks: RedlockLocks;
  readonly wakeUps: RedlockWakeUps;

  private constructor(
    private readonly nodes: readonly RedlockNode[],
    private readonly settings: RedlockSettings,
    names: RedlockNames,
  ) {
    this.locks = new RedlockLocks(nodes, settings.nodeTimeout);
    const subscribers = nodes.map(({ subscriber }) => subscriber);
    this.wakeUps = new RedlockWakeUps(subscribers, Math.floor(nodes.length / 2) + 1, (key) => names.channel(key));
  }

  /** Connects to a majority and tries everything out; leaves nothing behind when that fails. */
  static async open(
    settings: RedlockSettings,
    { signal, onTrouble }: Opening,
    warn: (warning: string) => void,
  ): Promise<RedlockResources> {
    const { sources, prefix, nodeTimeout, pollInterval, connectTimeout } = settings;
    const names = new RedlockNames(prefix);
    const clientSettings = { place: PLACE, connectTimeout, commandTimeout: Math.max(nodeTimeout, SILENCE) };
    const drivers = await Promise.all(sources.map((source) => driverFor(source, 'shared', clientSettings)));
    const nodeSettings = { names, nodeTimeout, pollInterval, seen: new Map<string, RedlockNode>() };
    const nodes = drivers.map((driver) => new RedlockNode(driver, nodeSettings));
    const resources = new RedlockResources(nodes, settings, names);
    try {
      await unlessAborted(resources.#connect(onTrouble), signal);
      for (const { subscriber } of nodes) subscriber.report(warn);
      return resources;
    } catch (error) {
      await resources.close(new LockUnavailableError('the redlock store could not be opened', { cause: error }));
      throw error;
    }
  }

  get address(): string {
    return this.nodes.map(({ address }) => address).join(', ');
  }

  /** Looks now and then whether messages arrive, while somebody waits for one. */
  verifyWakeUps(): void {
    for (const { subscriber } of this.nodes) void subscriber.verify();
  }

  async close(reason: LockUnavailableError): Promise<void> {
    this.wakeUps.close(reason);
    for (const node of this.nodes) node.close(reason);
    await Promise.all(this.nodes.map((node) => node.disconnect(this.settings.nodeTimeout)));
  }

  async #connect(onTrouble: Opening['onTrouble']): Promise<void> {
    const started = this.nodes.map((node) => node.start(this.settings.connectTimeout, onTrouble));
    const quorum = await poll(this.nodes, {
      ask: (_, index) => started[index] as Promise<void>,
      decided: ({ answered, failures }) => answered || failures.some(({ permanent }) => permanent),
    });
    if (quorum.answered) await within(Promise.allSettled(started), PATIENCE, 'connecting').catch(() => undefined);
    const wrong = quorum.failures.find(({ permanent }) => permanent);
    if (wrong) throw wrong.cause;
    if (!quorum.answered) throw noQuorum(quorum);
    const spare = quorum.replies.length - quorum.majority;
    if (this.nodes.length === 1) this.warnings = [ONE_NODE];
    else
      this.warnings = this.nodes.flatMap(({ link }, index) => {
        const vote = quorum.votes[index];
        if (vote && 'reply' in vote) return [];
        const { message } = vote?.cause ?? link.trouble ?? link.error('was not ready in time');
        return (
          `a node takes no part: ${message}. ${quorum.replies.length} of ${this.nodes.length} nodes vote, of which ` +
          `${spare === 0 ? 'none' : spare} may fail. It is looked at again when it is asked for a vote.`
        );
      });
  }
}
