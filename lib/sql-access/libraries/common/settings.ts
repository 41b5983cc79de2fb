import { isIP } from 'node:net';
import { isObject } from '../../../core/options/index.js';
import type { Settings } from './client.js';

/** Converts the settings of another MySQL driver. mysql2 would warn about unknown ones. */
export function forMysql2(settings: Settings, driver: string): Settings {
  const common = pick(settings, ['host', 'port', 'socketPath', 'user', 'password', 'database', 'ssl', 'stream']);
  const ssl = common['ssl'] === true ? {} : common['ssl'];
  if (!isObject(ssl)) return common;
  // Anyone can get a certificate from a public authority, so only its host name identifies the server. mariadb checks
  // that by default, and mysql2 only on request. With a `ca`, mariadb accepts other names from MariaDB 11.4 on.
  const isDefaultCheck = !ssl['ca'] && !ssl['servername'] && !ssl['checkServerIdentity'];
  // mysql2 would compare an IP address as `localhost`.
  const verifyIdentity = driver === 'mariadb' && isDefaultCheck && !isIP(String(common['host']));
  return { ...common, ssl: { verifyIdentity, ...copyOf(ssl) } };
}

/** Copies connection settings, including a password that pg or Knex has made non-enumerable. */
export function copyOf(settings: Settings): Settings {
  return pick(settings, Object.getOwnPropertyNames(settings));
}

export function pick(settings: Settings, names: readonly string[]): Settings {
  return Object.fromEntries(names.filter((name) => settings[name] !== undefined).map((name) => [name, settings[name]]));
}
