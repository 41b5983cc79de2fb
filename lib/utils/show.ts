/** Fits a path, a URL or a template, whose mistake may be at its end. */
const MAX_LENGTH = 500;
const TRUNCATED_LENGTH = 40;

/**
 * Formats a value for an error message. Removes what may be a password, and truncates a long string, which a client may
 * have sent.
 */
export function show(value: unknown): string {
  if (typeof value === 'string') return `'${truncated(withoutSecrets(value))}'`;
  if (typeof value === 'function') return 'a function';
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value === 'object' && value !== null) {
    return Array.isArray(value) ? 'an array' : `an object (${typeNameOf(value)})`;
  }
  return String(value);
}

/** Like {@link show}, for a key or a template, whose `@` and `=` are ordinary text outside a URL. */
export function showKey(key: unknown): string {
  return typeof key === 'string' && !key.includes('://') ? `'${truncated(key)}'` : show(key);
}

/** Like {@link show}, where an object is expected. A string there is often an address or a password. */
export function showKind(value: unknown): string {
  return typeof value === 'string' ? 'a string' : show(value);
}

function typeNameOf(value: object): string {
  const tag = Object.prototype.toString.call(value).slice(8, -1);
  const { constructor } = (Reflect.getPrototypeOf(value) ?? {}) as { constructor?: { name: unknown } };
  return (tag === 'Object' && typeof constructor?.name === 'string' && constructor.name) || tag;
}

function truncated(text: string): string {
  // The cut may split a surrogate pair.
  return text.length <= MAX_LENGTH ? text : `${text.slice(0, TRUNCATED_LENGTH).toWellFormed()}…`;
}

/**
 * Removes what may be a password from an address. A password precedes an `@`, or follows a parameter's `=` or `":`, and
 * can contain each of these. So only the protocol is kept, and the text between the last `@` and the first parameter.
 * The text may come from a request, so each search takes linear time.
 */
export function withoutSecrets(text: string): string {
  const protocol = /^["'\s]*[a-z][\w+.-]*:\/\//i.exec(text)?.[0] ?? '';
  const at = text.lastIndexOf('@');
  const parameter = /=|["']\s*:/.exec(text);
  const end = parameter === null ? text.length : parameter.index + parameter[0].length;
  if (at >= end) return `${protocol}…`;
  const address = text.slice(Math.max(at, protocol.length), end);
  // An unquoted '#' in an .env file cuts a URL off before its '@'. The password is then in place of the port.
  if (at < 0 && protocol !== '' && /^[^:/?[]*:(?!\d{1,5}(?:[/?,;]|$))/.test(address)) return `${protocol}…`;
  return `${protocol}${at > protocol.length ? '…' : ''}${address}${end < text.length ? '…' : ''}`;
}
