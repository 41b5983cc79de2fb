import { isObject } from '../../../core/options/index.js';
import { joinUrl, plainWord, splitUrl, type Refuse } from '../../common/url-parameters.js';
import type { DriverConfig } from '../sql-options.js';
import { passedParameters, type Vocabulary } from '../url/known-parameters.js';
import { readTls, tlsOptions } from '../url/url-tls.js';

/** How Prisma, JDBC and Go name a schema. pg ignores them all. */
const SCHEMA_KEYS = ['schema', 'currentschema', 'searchpath'];

const VOCABULARY: Vocabulary = {
  driver: 'pg',
  passed: [
    ...['host', 'port', 'user', 'password', 'options', 'sslnegotiation', 'uselibpqcompat'],
    ...['application_name', 'fallback_application_name', 'client_encoding'],
    ...['statement_timeout', 'lock_timeout', 'idle_in_transaction_session_timeout', 'query_timeout'],
  ],
  harmless: [
    ...SCHEMA_KEYS,
    // The store refuses a read-only server in any case.
    ...['targetsessionattrs=(any|readwrite|primary)', 'targetservertype=(any|primary|master)'],
    ...['gssencmode=(disable|prefer)', 'sslsni', 'sslcompression', 'loadbalancehosts'],
    ...['prepare\\w*', 'rewritebatchedinserts', 'stringtype'],
    // Supabase marks its URLs for Vercel with these.
    ...['supa', 'workaround'],
  ],
};

/** In `socket:/folder?db=…`. */
const SOCKET_VOCABULARY: Vocabulary = { ...VOCABULARY, passed: [...VOCABULARY.passed, 'db', 'encoding'] };

const FILE_PARAMETERS = { ca: 'sslrootcert', cert: 'sslcert', key: 'sslkey' };

/** Translates a URL, and the option `ssl` beside it, to pg's options. */
export function postgresUrlOptions(url: string, ssl: unknown, refuse: Refuse): DriverConfig {
  const { base, parameters } = splitUrl(url, refuse);
  const vocabulary = /^socket:/i.test(base) ? SOCKET_VOCABULARY : VOCABULARY;
  // The schema stays in the URL, where the start-up compares it with the one that it finds.
  const schemas = parameters.filter(({ key }) => SCHEMA_KEYS.includes(key));
  const passed = [...passedParameters(parameters, vocabulary, refuse), ...schemas].map(({ text }) => text);
  const { mode, files } = readTls(parameters, refuse);
  const binds = parameters.some(({ key, value }) => key === 'channelbinding' && plainWord(value) !== 'disable');
  const withUrl = (texts: readonly string[]): DriverConfig => ({
    connectionString: joinUrl(base, texts),
    ...(binds && { enableChannelBinding: true }),
  });
  if (mode === undefined) return withUrl(passed);
  if (mode !== 'disable' && isObject(ssl)) {
    // Any TLS parameter would make pg ignore the option, with its CA. By default, pg checks in every mode but one.
    const checks = mode !== 'no-verify' && !passed.includes('uselibpqcompat=true');
    const direct = 'sslnegotiation=direct';
    return {
      ...withUrl(passed.filter((text) => text !== direct)),
      ...(passed.includes(direct) && { sslnegotiation: 'direct' }),
      ssl: tlsOptions({ mode: checks ? 'verify-full' : mode, files }, ssl),
    };
  }
  // As paths, because pg reads them again for each connection, and so finds a renewed certificate.
  const paths = files.map(({ option, path }) => `${FILE_PARAMETERS[option]}=${escapePath(path)}`);
  return withUrl([...passed, mode === 'on' ? 'ssl=true' : `sslmode=${mode}`, ...paths]);
}

/** Keeps the slashes: pg encodes a URL with a space or a stray '%' once more, and would not restore `%2F`. */
function escapePath(path: string): string {
  return encodeURIComponent(path).replaceAll('%2F', '/');
}

/** Returns the first schema that a URL names for another client. */
export function schemaInUrl(url: unknown): string | undefined {
  const query = /\?([^#]*)/.exec(String(url))?.[1];
  return [...new URLSearchParams(query)]
    .filter(([name]) => SCHEMA_KEYS.includes(plainWord(name)))
    .flatMap(([, path]) => path.split(','))
    .map((name) => name.trim().replace(/^"(.*)"$/, '$1'))
    .find((name) => name !== '' && name !== '$user');
}
