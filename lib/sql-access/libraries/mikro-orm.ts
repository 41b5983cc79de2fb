import { isObject } from '../../core/options/index.js';
import { call, inherits, type Members } from '../../utils/members.js';
import {
  has,
  type Client,
  type Connections,
  type Recognize,
  type Settings,
  type UnusableReason,
} from './common/client.js';
import { callbackOf, computesSettings, OTHER_SQLITE } from './common/unusable.js';
import { knex } from './knex.js';

interface MikroManager {
  readonly config: { get(name: string): unknown };
  /** The schema of a fork. */
  readonly schema?: string | undefined;
  getDriver(): unknown;
  getTransactionContext(): unknown;
  /** `getDefaultClientUrl()` has moved from the connection to the platform in MikroORM 7. */
  getConnection(type: 'write'): {
    ensureConnection(): Promise<void>;
    getConnectionOptions(): Settings;
    getDefaultClientUrl?(): string;
  };
  getPlatform(): { getDefaultClientUrl?(): string };
  /** Up to MikroORM 6. */
  getKnex?(type: 'write'): unknown;
  /** From MikroORM 7. */
  getKysely?(options: { type: 'write' }): unknown;
}

/** Delegates to Knex or Kysely, on which MikroORM runs its statements. */
export function mikroOrm(db: unknown, recognize: Recognize): Client | undefined {
  const em = [db, (Object(db) as { em?: unknown }).em].find((each) =>
    has<MikroManager>(each, 'getDriver', 'getTransactionContext'),
  );
  if (em === undefined) return undefined;
  const connection = em.getConnection('write');
  const [protocol] = (connection.getDefaultClientUrl?.() ?? em.getPlatform().getDefaultClientUrl?.())?.split(':') ?? [];
  const database = protocol === '' ? 'sqlite' : protocol;
  /** Set by `transaction()`. Once that transaction has ended, the lookup below would return the pool. */
  let bound: Client | undefined;
  // Not cached, because the EntityManager follows the transaction of the async context.
  const current = async (): Promise<Client> => {
    if (bound) return bound;
    await connection.ensureConnection();
    return recognize(
      em.getTransactionContext() ?? em.getKnex?.('write') ?? em.getKysely?.({ type: 'write' }),
    ) as Client;
  };
  return {
    name: em === db ? 'an EntityManager of MikroORM' : 'a MikroORM',
    database,
    schema: em.schema ?? (em.config.get('schema') as string | undefined),
    placeholders: em.getKnex ? '?' : 'native',
    query: async (statement) => (await current()).query(statement),
    execute: async (statement) => (await current()).execute(statement),
    transaction() {
      bound = recognize(em.getTransactionContext());
      return bound?.transaction() ?? ` that is not in a transaction. Pass ${callbackOf('em', 'em.transactional')}`;
    },
    connections: (instead) =>
      knex(em.getKnex?.('write'))?.connections?.(instead) ?? mikroOrm7Connections(em, database, instead),
  };
}

function mikroOrm7Connections(em: MikroManager, database: unknown, instead: string): Connections | UnusableReason {
  if (database === 'sqlite') return OTHER_SQLITE;
  const overrides = em.config.get('driverOptions');
  // Otherwise it is a function, or a Kysely instance or dialect.
  if (!isObject(overrides) || Object.getPrototypeOf(overrides) !== Object.prototype || 'createDriver' in overrides) {
    return computesSettings('driverOptions', instead);
  }
  const { onPoolCreated, ...settings } = { ...em.getConnection('write').getConnectionOptions(), ...overrides };
  if (onPoolCreated ?? em.config.get('onCreateConnection') ?? em.config.get('onReserveConnection')) {
    return computesSettings('a hook', instead);
  }
  if (database === 'postgresql') return { settings };
  return typeof settings['password'] === 'function' ? computesSettings('a function', instead) : { settings };
}

export const isMikroManager = (db: object): boolean => inherits(db, 'isInTransaction', 'transactional');

export const isOpenInMikroOrm = (em: Members): boolean => isMikroManager(em) && call(em, 'isInTransaction') === true;
