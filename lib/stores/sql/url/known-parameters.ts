import { BEFORE_CHANGING_STORE } from '../../../utils/pages.js';
import { plainWord, type Refuse, type UrlParameter } from '../../common/url-parameters.js';
import { isTlsKey } from './url-tls.js';

/** The parameters of a URL that a store knows, apart from those for TLS. */
export interface Vocabulary {
  readonly driver: string;
  /** The names that the driver reads. */
  readonly passed: readonly string[];
  /** Patterns for the parameters that only tune another client, as `key` or `key=value` in plain words. */
  readonly harmless: readonly string[];
}

/** Of Prisma, libpq, JDBC, Doctrine and Rails. The store has its own pool, timeouts and statements. */
const TUNING = [
  ...['\\w*(timeout|lifetime|keepalive)\\w*', 'pool\\w*', 'connectionlimit', 'max', 'min', 'maxconnections'],
  ...['pgbouncer', 'statementcachesize', 'singleuseconnections', '(auto)?reconnect', 'applicationname'],
  ...['(server)?timezone', 'charset', '(character)?encoding', 'useunicode', 'serverversion'],
];

/**
 * Returns the parameters that the driver reads, apart from TLS. Refuses an unknown one, because it could ask for
 * security or name another server.
 */
export function passedParameters(
  parameters: readonly UrlParameter[],
  { driver, passed, harmless }: Vocabulary,
  refuse: Refuse,
): UrlParameter[] {
  const isHarmless = new RegExp(`^(${[...TUNING, ...harmless].join('|')})(=|$)`);
  for (const { name, key, value, label } of parameters) {
    if (passed.includes(name) || isTlsKey(key) || isHarmless.test(`${key}=${plainWord(value)}`)) continue;
    const spelling = passed.find((each) => plainWord(each) === key);
    const fix = spelling
      ? `To apply it instead, write it as ${spelling}`
      : "If it is for TLS, use sslmode, sslrootcert, sslcert and sslkey. To name a server, a database or a user, write that before the '?'";
    throw refuse(
      `has ${label}, which ${driver} would ignore. Remove it from the URL that the store gets, which keeps the locks and records where they are. ` +
        `${fix}. Another server, database or schema has other locks and records. ${BEFORE_CHANGING_STORE}`,
    );
  }
  return parameters.filter(({ name }) => passed.includes(name));
}
