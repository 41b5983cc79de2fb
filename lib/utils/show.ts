/** The longest string that is shown in full. It fits a path, a URL or a template, whose mistake may be at its end. */
const MAX_LENGTH = 500;
/** How many characters of a longer string are shown. */
const TRUNCATED_LENGTH = 40;

/**
 * Formats a value for an error message, as it would appear in source code. Removes the credentials from a URL, and
 * shows only the start of a long string, which a client may have sent.
 */
export function show(value: unknown): string {
  if (typeof value === 'string') return `'${truncated(withoutCredentials(value))}'`;
  if (typeof value === 'function') return 'a function';
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value === 'object' && value !== null) {
    return Array.isArray(value) ? 'an array' : `an object (${typeNameOf(value)})`;
  }
  return String(value);
}

/** Returns the name of a built-in type, or else that of the object's class. */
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
 * Avoids a regular expression: the input may come from a request, and a search from each `://` would take quadratic
 * time.
 */
function withoutCredentials(text: string): string {
  const start = text.indexOf('://');
  const end = text.lastIndexOf('@');
  return start < 0 || end < start ? text : `${text.slice(0, start)}://…${text.slice(end)}`;
}
