import { isObject } from '../../../core/options/index.js';
import { copyOf } from '../../../sql-access/libraries/common/settings.js';
import { parseJson } from '../../../utils/parse-json.js';
import { joinUrl, plainWord, splitUrl, type Refuse, type UrlParameter } from '../../common/url-parameters.js';
import type { DriverConfig } from '../sql-options.js';
import { passedParameters, type Vocabulary } from '../url/known-parameters.js';
import { isSslMode, readTls, tlsOptions, type UrlTls } from '../url/url-tls.js';

const VOCABULARY: Vocabulary = {
  driver: 'mysql2',
  // Not host, port, user, password and database, which mysql2 takes only from before the '?'.
  passed: [
    ...['socketPath', 'localAddress', 'allowPublicKeyRetrieval', 'serverPublicKey', 'enableCleartextPlugin'],
    ...['insecureAuth', 'password1', 'password2', 'password3', 'passwordSha1', 'flags', 'connectAttributes'],
    ...['charset', 'charsetNumber', 'timezone', 'compress', 'maxAllowedPacket', 'maxPreparedStatements', 'pipelining'],
    ...['enableKeepAlive', 'keepAliveInitialDelay', 'maxIdle', 'idleTimeout', 'queueLimit', 'resetOnRelease'],
    ...['gracefulEnd', 'debug', 'trace', 'disableEval', 'noBackslashEscapes'],
  ],
  harmless: [
    // mysql2's options that the store overrides, or does not depend on.
    ...['waitforconnections', 'multiplestatements', 'namedplaceholders', 'nesttables', 'rowsasarray', 'typecast'],
    ...['supportbignumbers', '(bignumber|date|json)strings', 'decimalnumbers', 'stringifyobjects'],
    // Of JDBC and Go.
    ...['\\w*prepstmt\\w*', 'rewritebatchedstatements', 'allowmultiqueries', 'zerodatetimebehavior', 'tinyint1isbit'],
    ...['uselegacydatetimecode', 'usejdbccomplianttimezoneshift', 'connectiontimezone', '(connection)?collation'],
    ...['createdatabaseifnotexist', 'parsetime', 'loc', 'interpolateparams'],
    // Of Prisma. Its template has the schema, which it ignores on MySQL.
    ...['prefersocket', 'schema=public'],
  ],
};

/** How Prisma, mysql2 and SQLAlchemy name a Unix socket. */
const SOCKET_KEYS = ['socket', 'socketpath', 'unixsocket'];

export function hasSocket({ searchParams }: URL): boolean {
  return [...searchParams.keys()].some((name) => SOCKET_KEYS.includes(plainWord(name)));
}

/** Translates a URL, and the option `ssl` beside it, to mysql2's options. */
export function mysqlUrlOptions(url: string, ssl: unknown, refuse: Refuse): DriverConfig {
  const { base, parameters: all } = splitUrl(url, refuse);
  // mysql2's own form: an object in JSON, or the name of a profile.
  const native = all.findLast(({ key, value }) => key === 'ssl' && value !== '' && !isSslMode(value));
  const parameters = all.filter((parameter) => parameter !== native).map(withSocketPath);
  const passed = passedParameters(parameters, VOCABULARY, refuse).map(({ text }) => text);
  const uri = joinUrl(base.replace(/^mariadb:/i, 'mysql:'), passed);
  const inUrl = native && (parseJson(native.value) ?? native.value);
  const tls = readTls(native ? [...parameters, { ...native, value: modeOf(inUrl) }] : parameters, refuse);
  if (tls.mode === undefined || tls.mode === 'disable') return { uri };
  return {
    uri,
    ssl: sslOf(tls, isObject(inUrl) && isObject(ssl) ? { ...inUrl, ...copyOf(ssl) } : ssl || inUrl, refuse),
  };
}

function withSocketPath(parameter: UrlParameter): UrlParameter {
  if (!SOCKET_KEYS.includes(parameter.key)) return parameter;
  // Prisma allows the path in brackets.
  const path = parameter.value.replace(/^\((.*)\)$/, '$1');
  return { ...parameter, name: 'socketPath', text: `socketPath=${encodeURIComponent(path)}` };
}

function modeOf(ssl: unknown): string {
  const { rejectUnauthorized, verifyIdentity } = Object(ssl) as DriverConfig;
  if (verifyIdentity && rejectUnauthorized !== false) return 'verify-full';
  return rejectUnauthorized ? 'verify-ca' : 'true';
}

function sslOf(tls: UrlTls, given: unknown, refuse: Refuse): unknown {
  const { mode, files } = tls;
  if (typeof given === 'string') {
    // A profile has its own CA, and checks no host name.
    if (mode !== 'verify-full' && files.length === 0) return given;
    throw refuse('asks for TLS settings that a profile in ssl cannot have. Replace the profile with sslrootcert');
  }
  const options = isObject(given) ? given : undefined;
  const verifyIdentity = mode === 'verify-full' || (mode === 'on' && options === undefined);
  return { ...tlsOptions(tls, options), ...(verifyIdentity && { verifyIdentity }) };
}
