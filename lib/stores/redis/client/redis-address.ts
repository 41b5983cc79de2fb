// The client libraries read URLs and options differently, so they get the address from this file, never the user's URL.
import {
  errorOf,
  LockOptionsError,
  OR_PASS_CLIENT,
  type MessagePart,
  type Remedy,
} from '../../../core/errors/index.js';
import { isObject, optionError, requireHost, requirePort, serverUrl, type Rule } from '../../../core/options/index.js';
import { show, showKind } from '../../../utils/show.js';
import { fixOfSetting, problemOfSpelling } from './other-spellings.js';

type Options = Readonly<Record<string, unknown>>;

interface RedisAddress {
  readonly server:
    { readonly host: string; readonly port: number; readonly family: number } | { readonly path: string };
  readonly db: number;
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** `undefined` without TLS. */
  readonly tls: Options | undefined;
}

export interface ClientSettings {
  readonly address: RedisAddress;
  /** The other options, for the client library. */
  readonly options: Options;
}

interface Parts {
  host?: string;
  port?: number;
  family?: number;
  path?: string;
  db?: number;
  username?: string;
  password?: string;
  isTls?: boolean;
}

const DEFAULT_PORT = 6379;
/** Both IPv4 and IPv6. Early versions of ioredis 5 default to IPv4. */
const ANY_FAMILY = 0;

/** `/path?db=0` as in ioredis, or `unix://user:password@/path?db=0` as in node-redis. */
const SOCKET_URL = /^(?:unix:\/\/([^/?#]*@)?)?(\/[^/@?#][^@?#]*)(?:\?db=(\d+))?$/;

const DATABASE = /^\d+$/;
const FAMILY = /^[046]$/;

const PARAMETERS = new Map([
  ['db', DATABASE],
  ['family', FAMILY],
]);

const PASS_CLIENT: Remedy = { kind: 'client', text: 'Pass a client that has it.' };

/** Options that would change the address in only one of the libraries. */
const REFUSED_OPTIONS = {
  url: ['Pass it beside options.'],
  socket: ['Write host, port and tls directly in options', OR_PASS_CLIENT, '.'],
  database: ['Write options.db.'],
  path: ["Write it as a URL, such as 'unix:///run/redis.sock'."],
  keyPrefix: [PASS_CLIENT],
  credentialsProvider: [PASS_CLIENT],
  sentinels: [PASS_CLIENT],
  Connector: [PASS_CLIENT],
};

/** These would lead to another server, or only ioredis reads them. */
const REFUSED_TLS_OPTIONS = ['path', 'socket', 'profile'];

export const redisUrl: Rule<string> = (value, name, callSite) => {
  const text = typeof value === 'string' || value instanceof URL ? String(value).trim() : undefined;
  const problem = text && (problemOfSpelling(text) ?? problemOfSocket(text));
  if (problem) throw optionError(callSite, `${name} ${problem}`);
  return wellFormedUrl(text ?? value, name, callSite);
};

function problemOfSocket(text: string): string | undefined {
  if (!/^(unix:|\/[^/])/i.test(text) || SOCKET_URL.test(text)) return undefined;
  return 'must look like unix://user:password@/path?db=0 for a Unix socket, with no other query parameter';
}

const wellFormedUrl: Rule<string> = serverUrl({
  protocols: ['redis:', 'rediss:'],
  hostless: SOCKET_URL,
  example: 'redis://user:password@host:6379/0, or rediss:// for TLS',
  problem({ hostname, port, pathname, search, searchParams, hash }) {
    if (hostname === '') return 'has no host';
    // Azure's connection string has its password there.
    if (/[,=]/.test(hostname)) return "has ',' or '=' in its host";
    if (hostname.includes('%')) return "has a '%' in its host. Escape only the user name and the password";
    if (port === '0') return 'has the port 0';
    if (!/^(\/\d*)?$/.test(pathname)) return 'must name the database by its number, such as /0, or omit it';
    if (hash !== '') return "has a '#'. In a password, write it as %23";
    const parameters = [...searchParams];
    for (const [name] of parameters) {
      // With an '@', the query may be part of a password.
      const fix = PARAMETERS.has(name) || search.includes('@') ? undefined : fixOfSetting(name);
      if (fix !== undefined) return `has the query parameter ${name}, which the store does not read. ${fix}`;
    }
    if (!parameters.every(([name, value]) => PARAMETERS.get(name)?.test(value))) {
      return 'may have only the query parameters db (a number) and family (0, 4 or 6). For other settings, use options';
    }
    if (new Set(searchParams.keys()).size < parameters.length) return 'repeats a query parameter';
    const databases = [pathname.slice(1), searchParams.get('db')].filter(Boolean).map(Number);
    return new Set(databases).size > 1 ? 'names two databases' : undefined;
  },
});

/** Merges a URL that has passed {@link redisUrl} with the options beside it. Errors contain no credentials. */
export function readClientSettings(
  url: string | undefined,
  given: Options,
  callSite: string,
  urlName = 'url',
): ClientSettings {
  const { host, port, family, db, username, password, tls, ...others } = given;
  for (const [name, fix] of Object.entries(REFUSED_OPTIONS)) {
    if (isSet(others[name])) throw ambiguousOption(callSite, name, fix);
  }
  for (const [name, value] of Object.entries(others)) {
    const fix = isSet(value) && value !== false ? fixOfSetting(name) : undefined;
    if (fix !== undefined) throw optionError(callSite, `the client would ignore options.${name}. ${fix}`);
  }
  if (url === undefined) {
    requireHost(host, 'options.host', callSite);
    if ('port' in given) requirePort(port, 'options.port', callSite);
  }
  const { host: tlsHost, port: tlsPort, family: tlsFamily, ...tlsOptions } = readTls(tls, callSite) ?? {};
  const parts = merge(callSite, {
    [urlName]: url === undefined ? {} : partsOfUrl(url, urlName, callSite),
    options: {
      ...readServer({ host, port, family }, 'options', callSite),
      ...readCredentials({ username, password }, callSite),
      ...readDatabase(db, callSite),
      ...(isSet(tls) && { isTls: Boolean(tls) }),
    },
    'options.tls': readServer({ host: tlsHost, port: tlsPort, family: tlsFamily }, 'options.tls', callSite),
  });
  return {
    address: {
      server: serverOf(parts, urlName, callSite),
      db: parts.db ?? 0,
      ...credentialsOf(parts, callSite),
      tls: parts.isTls ? tlsOptions : undefined,
    },
    options: Object.fromEntries(Object.entries(others).filter(([name]) => !(name in REFUSED_OPTIONS))),
  };
}

function isSet(value: unknown): boolean {
  return value !== undefined && value !== null && value !== '';
}

function partsOfUrl(text: string, name: string, callSite: string): Parts {
  const decode = (part: string): string => {
    try {
      return decodeURIComponent(part);
    } catch {
      throw optionError(callSite, `${name} has a '%' that starts no escape sequence. Write it as %25`);
    }
  };
  const [, credentials = '', path, socketDb = ''] = SOCKET_URL.exec(text) ?? [];
  const url = new URL(path === undefined ? text : `redis://${credentials}localhost/${socketDb}`);
  const { protocol, hostname, port, pathname, searchParams, username, password } = url;
  const db = pathname.slice(1) || searchParams.get('db');
  const family = searchParams.get('family');
  return {
    ...(path === undefined ? { host: hostname.replace(/^\[|\]$/g, '') } : { path: decode(path) }),
    ...(port && { port: Number(port) }),
    ...(family && { family: Number(family) }),
    ...(db && { db: Number(db) }),
    ...(username && { username: decode(username) }),
    ...(password && { password: decode(password) }),
    // `redis://` leaves the choice to the options.
    ...(protocol === 'rediss:' && { isTls: true }),
  };
}

function readServer({ host, port, family }: Options, name: string, callSite: string): Parts {
  const parts: Parts = {};
  if (isSet(host)) parts.host = requireHost(host, `${name}.host`, callSite);
  if (isSet(port)) parts.port = requirePort(port, `${name}.port`, callSite);
  if (!isSet(family)) return parts;
  if (FAMILY.test(String(family))) return { ...parts, family: Number(family) };
  throw optionError(callSite, `${name}.family is ${show(family)}, but must be 0, 4 or 6`);
}

function readCredentials(credentials: Options, callSite: string): Parts {
  const parts: Parts = {};
  for (const name of ['username', 'password'] as const) {
    const value = credentials[name];
    if (!isSet(value)) continue;
    if (typeof value !== 'string') throw optionError(callSite, `options.${name} must be a string`);
    parts[name] = value;
  }
  return parts;
}

function readDatabase(db: unknown, callSite: string): Parts {
  if (DATABASE.test(String(db))) return { db: Number(db) };
  if (db === undefined || db === null) return {};
  throw optionError(callSite, `options.db is ${show(db)}, but must be the number of a database`);
}

function readTls(tls: unknown, callSite: string): Options | undefined {
  if (!tls || tls === true) return undefined;
  if (!isObject(tls) || Array.isArray(tls)) {
    // A string is not shown, because it may be a private key.
    throw optionError(
      callSite,
      `options.tls is ${showKind(tls)}, but must be true, false or the options of tls.connect()`,
    );
  }
  const refused = REFUSED_TLS_OPTIONS.find((name) => isSet(tls[name]));
  if (refused === undefined) return tls;
  throw ambiguousOption(callSite, `tls.${refused}`, [PASS_CLIENT]);
}

function ambiguousOption(callSite: string, name: string, fix: readonly MessagePart[]): LockOptionsError {
  const problem = `${callSite}: options.${name} does not mean the same to ioredis and node-redis. `;
  return errorOf(LockOptionsError, [problem, ...fix]);
}

function merge(callSite: string, sources: Readonly<Record<string, Parts>>): Parts {
  const merged = new Map<string, { readonly source: string; readonly value: unknown }>();
  for (const [source, parts] of Object.entries(sources)) {
    for (const [part, value] of Object.entries(parts) as [string, unknown][]) {
      const earlier = merged.getOrInsert(part, { source, value });
      if (earlier.value === value) continue;
      const option = `${source}.${part === 'isTls' ? 'tls' : part}`;
      throw optionError(callSite, `${option} contradicts ${earlier.source}. Set it in only one of them`);
    }
  }
  return Object.fromEntries([...merged].map(([part, { value }]) => [part, value]));
}

function serverOf({ host, port, family, path }: Parts, urlName: string, callSite: string): RedisAddress['server'] {
  if (path === undefined) return { host: host as string, port: port ?? DEFAULT_PORT, family: family ?? ANY_FAMILY };
  if (host === undefined && port === undefined) return { path };
  throw optionError(callSite, `${urlName} is a Unix socket, but options has a host or a port. Remove them`);
}

function credentialsOf({ username, password }: Parts, callSite: string): Pick<RedisAddress, 'username' | 'password'> {
  if (password !== undefined) return { username, password };
  if (username === undefined || username === 'default') return { username: undefined, password };
  // ioredis would log in as that user, and node-redis would not log in. The name may be a misplaced password.
  throw optionError(
    callSite,
    'the address has a user name but no password. Write redis://user:password@host, or redis://:password@host ' +
      'for the default user. A user with nopass accepts any password',
  );
}
