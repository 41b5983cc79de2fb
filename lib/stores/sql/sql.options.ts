import {
  isObject,
  optionError,
  rules,
  serverUrl,
  type Duration,
  type Rule,
  type ServerUrl,
} from '../../core/options/index.js';
import { lockTables } from './table-names.js';

/** What the stores of all SQL servers take. */
export interface SqlServerOptions {
  /** What the tables' names begin with. Processes share locks when they share it. @default 'distributed_lock' */
  readonly table?: string | undefined;
  /** Whether missing tables are created. When `false`, create them by what `postgresSchema()` or `mysqlSchema()` gives. @default true */
  readonly createTable?: boolean | undefined;
  /** How long one statement may take before the server counts as unavailable. @default '1s' */
  readonly commandTimeout?: Duration | undefined;
  /** How long a connection may take, also in the queue of the store's pool. @default '4s' */
  readonly connectTimeout?: Duration | undefined;
}

export const SQL_SERVER_RULES = {
  table: rules.withDefault('distributed_lock', lockTables),
  createTable: rules.withDefault(true, rules.bool),
  commandTimeout: rules.durationOr(1_000),
  // Shorter than the default `wait`: a call then still says that the pool is used up, or what else is wrong with it.
  connectTimeout: rules.durationOr(4_000),
};

/** Where the server is: a URL, or options of the client's own. Never shows what it was given: there is a password in it. */
export function connection<Config>(url: ServerUrl, fromUrl: (url: string) => Config): Rule<Config> {
  const readUrl = serverUrl(url);
  const object = rules.secret<Config>('a URL or an object', isObject);
  return (value, name, place) => {
    if (typeof value !== 'string' && !(value instanceof URL)) return object(value, name, place);
    return fromUrl(readUrl(value, name, place));
  };
}

type Address = Partial<
  Record<'uri' | 'connectionString' | 'host' | 'port' | 'database' | 'socketPath', string | number>
>;

/** Where the server of a client with these options is, without any user name or password. */
export function addressOf(config: unknown, usualPort: number): string {
  const given = Object(config) as Address;
  const text = String(given.uri ?? given.connectionString);
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const { host, port, database, socketPath }: Address = url
    ? { host: url.hostname, port: url.port, database: url.pathname.slice(1) }
    : given;
  return `${socketPath ?? `${host || 'localhost'}:${port || usualPort}`}${database ? `/${database}` : ''}`;
}

/** The modes in which an option does something, and what to do in the others. */
export type OnlyIn<Mode> = Readonly<Record<string, { readonly modes: readonly Mode[]; readonly hint?: string }>>;

/** @throws LockOptionsError for an option that would do nothing in this mode */
export function refuseOtherModes<Mode extends string>(
  given: object,
  mode: Mode,
  onlyIn: OnlyIn<Mode>,
  place: string,
): void {
  for (const [name, { modes, hint = '' }] of Object.entries(onlyIn)) {
    if ((given as Record<string, unknown>)[name] === undefined || modes.includes(mode)) continue;
    const list = modes.map((each) => `'${each}'`).join(' or ');
    throw optionError(place, `${name} is for mode ${list}, and does nothing in mode '${mode}'${hint}. Leave it out`);
  }
}
