import { isObject, optionError, rules, type Rule } from '../../../core/options/index.js';
import { showKind } from '../../../utils/show.js';
import { ACCEPTED_CLIENTS, clientProblem, type RedisClient } from '../client/redis-client.js';

/** An instance of `redlock` 4 (`servers`), or of `redlock` 5 or `@sesamecare-oss/redlock` (`clients`). */
export type RedlockInstance = { readonly servers: readonly object[] } | { readonly clients: ReadonlySet<object> };

/** Undocumented properties of the three packages. */
interface InstanceProperties {
  readonly servers?: unknown;
  readonly clients?: unknown;
  readonly settings?: { readonly db?: unknown };
  readonly scripts?: Readonly<Partial<Record<'lockScript' | 'acquireScript', { readonly hash?: unknown }>>>;
}

/** The SHA-1 digests of the acquire scripts of `redlock` 4.2.0 and 5.0.0-beta.2, which keep key names unchanged. */
const BUILT_IN_SCRIPTS: readonly unknown[] = [
  'e5a322e2634ef59a516e8ea150cb085afafee684',
  '96da70f7716f27d278a5218544df37fd8b0a5e4c',
];

const isClient = rules.must<RedisClient>(ACCEPTED_CLIENTS, clientProblem);

/**
 * Unlike `clients`, this accepts an even number of nodes and Sentinel clients, because the running instances already
 * lock there.
 */
export const clientsOfInstance: Rule<readonly RedisClient[]> = (value, name, callSite) => {
  const { servers, clients, scripts }: InstanceProperties = isObject(value) ? value : {};
  const nodes: unknown = clients instanceof Set ? [...clients] : servers;
  if (!Array.isArray(nodes) || nodes.length === 0) {
    throw optionError(
      callSite,
      `${name} is ${showKind(value)}, but must be the result of new Redlock(clients), from redlock 4 or 5 or from @sesamecare-oss/redlock`,
    );
  }

  const script = scripts?.lockScript ?? scripts?.acquireScript;
  if (script !== undefined && !BUILT_IN_SCRIPTS.includes(script.hash)) {
    throw optionError(
      callSite,
      `${name} has a custom acquire script, which may lock other Redis keys than the store would. ` +
        "Check which keys it writes, then pass { clients, prefix } instead, with prefix: '' for unchanged names",
    );
  }

  const path = `${name}.${nodes === servers ? 'servers' : 'clients'}`;
  return nodes.map((node, index) => isClient(node, `${path}[${index}]`, callSite));
};

/** Returns the database that the scripts of `@sesamecare-oss/redlock` select, whatever the client's is. */
export function databaseOfInstance(instance: unknown): number | undefined {
  const { settings }: InstanceProperties = isObject(instance) ? instance : {};
  return typeof settings?.db === 'number' ? settings.db : undefined;
}
