// Reads what a URL asks of TLS, in the spellings of libpq, the MySQL clients, JDBC, Prisma and Go.
import { readFileSync } from 'node:fs';
import { copyOf } from '../../../sql-access/libraries/common/settings.js';
import { plainWord, type Refuse, type UrlParameter } from '../../common/url-parameters.js';

/** A later mode overrides an earlier one. `on` leaves the checks to the defaults, and `require` to the driver. */
const MODES = ['disable', 'prefer', 'on', 'require', 'no-verify', 'verify-ca', 'verify-full'] as const;
type TlsMode = (typeof MODES)[number];

/** The modes by the {@link plainWord} of a value. `null` asks for nothing. */
type Values = Readonly<Record<string, TlsMode | null>>;

const SSL_MODE: Values = {
  ...{ disable: 'disable', disabled: 'disable', false: 'disable', 0: 'disable' },
  ...{ allow: 'prefer', prefer: 'prefer', preferred: 'prefer' },
  ...{ true: 'on', 1: 'on', require: 'require', required: 'require' },
  ...{ noverify: 'no-verify', skipverify: 'no-verify', trust: 'no-verify' },
  ...{ verifyca: 'verify-ca', verifyfull: 'verify-full', verifyidentity: 'verify-full' },
};

const SWITCHES: Readonly<Record<string, Values>> = {
  sslmode: SSL_MODE,
  ssl: SSL_MODE,
  tls: SSL_MODE,
  usessl: { true: 'require', false: 'disable' },
  requiressl: { true: 'require', 1: 'require', false: null, 0: null },
  verifyservercertificate: { true: 'verify-ca', false: null },
  sslaccept: { strict: 'verify-full', acceptinvalidcerts: 'no-verify' },
  // pg binds the channel only if the server offers that, so the certificate has to prove who the server is.
  channelbinding: { require: 'verify-full', prefer: null, disable: null },
};

type TlsFile = 'ca' | 'cert' | 'key';
const FILES: Readonly<Record<string, TlsFile>> = { sslrootcert: 'ca', sslca: 'ca', sslcert: 'cert', sslkey: 'key' };

export interface UrlTls {
  readonly mode: TlsMode | undefined;
  readonly files: readonly { readonly option: TlsFile; readonly path: string; read(): string }[];
}

export const isTlsKey = (key: string): boolean => Object.hasOwn(SWITCHES, key) || Object.hasOwn(FILES, key);

export const isSslMode = (value: string): boolean => Object.hasOwn(SSL_MODE, plainWord(value));

export function readTls(all: readonly UrlParameter[], refuse: Refuse): UrlTls {
  const parameters = all.filter(({ key }) => isTlsKey(key));
  const demands = parameters.map((parameter) => ({ name: parameter.name, mode: modeOf(parameter, refuse) }));
  const off = demands.find(({ mode }) => mode === 'disable');
  if (off) {
    const on = demands.find(({ mode }) => mode && mode !== 'disable');
    if (on) throw refuse(`turns TLS off with ${off.name}, and asks for it with ${on.name}. Remove one of them`);
    return { mode: 'disable', files: [] };
  }
  const hasKey = parameters.some(({ key }) => FILES[key] === 'key');
  const files = parameters.flatMap((parameter) => {
    const option = FILES[parameter.key];
    if (option === undefined || isSystemCa(parameter)) return [];
    // The error for a missing file would show the key.
    if (parameter.value.includes('-----BEGIN'))
      throw refuse(`has PEM text in ${parameter.name}. Give the path of a file`);
    // For Prisma, sslcert is the CA. Without a key, it cannot be the certificate of the client.
    const isCa = option === 'cert' && !hasKey;
    return [{ option: isCa ? ('ca' as const) : option, path: parameter.value, read: () => read(parameter, refuse) }];
  });
  const mode = MODES.findLast((each) => demands.some((demand) => demand.mode === each));
  return { mode: mode ?? (files.length > 0 ? 'require' : undefined), files };
}

/**
 * Returns the options of `tls.connect()`, except for the host name check. The certificate is checked if the URL or the
 * driver's `given` options ask for it. As in libpq and the MySQL clients, `require` checks only with a CA.
 */
export function tlsOptions({ mode, files }: UrlTls, given: Readonly<Record<string, unknown>> | undefined): object {
  const hasCa = files.some(({ option }) => option === 'ca');
  const byDefault = mode === 'on' || (mode !== 'no-verify' && (hasCa || given !== undefined));
  return {
    ...(given && copyOf(given)),
    ...Object.fromEntries(files.map((file) => [file.option, file.read()])),
    rejectUnauthorized: mode === 'verify-ca' || mode === 'verify-full' || (given?.['rejectUnauthorized'] ?? byDefault),
  };
}

/** libpq's name for the authorities that the system trusts. It implies `verify-full`. */
function isSystemCa({ key, value }: UrlParameter): boolean {
  return FILES[key] === 'ca' && value === 'system';
}

function modeOf(parameter: UrlParameter, refuse: Refuse): TlsMode | null {
  const values = SWITCHES[parameter.key];
  if (values === undefined) return isSystemCa(parameter) ? 'verify-full' : null;
  const word = plainWord(parameter.value);
  if (Object.hasOwn(values, word)) return values[word] ?? null;
  throw refuse(
    `has an unknown value for ${parameter.name}. Replace that parameter with sslmode=verify-full, or for plain text, sslmode=disable`,
  );
}

function read({ name, value }: UrlParameter, refuse: Refuse): string {
  try {
    return readFileSync(value, 'utf8');
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw refuse(`names a file in ${name} that cannot be read (${code}). Give its absolute path`);
  }
}
