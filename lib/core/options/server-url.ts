import { show } from './duration.js';
import { optionError, type Rule } from './rules.js';

export interface ServerUrl {
  /** Such as `redis:`. */
  readonly protocols: readonly string[];
  /** For messages. */
  readonly example: string;
  /** What else is wrong with it, if anything. Must not show anything of it either. */
  readonly problem?: (url: URL) => string | undefined;
}

export const LARGEST_PORT = 65_535;

/** A server's URL, as text. Errors show nothing of it: it has a password in it, and a wrong URL may have it anywhere. */
export function serverUrl(allowed: ServerUrl): Rule<string> {
  return (value, name, place) => {
    const isUrl = typeof value === 'string' || value instanceof URL;
    const problem = isUrl ? problemOf(String(value), allowed) : `is ${show(value)}, but must be a text or a URL`;
    if (problem === undefined) return String(value);
    throw optionError(place, `${name} ${problem}. It must look like ${allowed.example}`);
  };
}

function problemOf(text: string, { protocols, problem }: ServerUrl): string | undefined {
  if (text.trim() === '') return 'is empty';
  const [, protocol = '', authority = '', rest = ''] = /^([a-z][\w+.-]*:)\/\/([^/?#]*)(.*)$/is.exec(text) ?? [];
  if (!protocols.includes(protocol.toLowerCase())) {
    return `must begin with ${protocols.map((each) => `'${each}//'`).join(' or ')}`;
  }
  if (Number(/:(\d+)$/.exec(authority)?.[1] ?? 0) > LARGEST_PORT) return `has a port above ${LARGEST_PORT}`;
  // What comes before it ended too early.
  const cut = /^[^?]*@|^[^#]*#.*@/s.test(rest);
  if (cut || !URL.canParse(text)) {
    return "cannot be read as a URL. In a user name and a password, write %40 for '@', %2F for '/', %3F for '?', %23 for '#' and %25 for '%'";
  }
  return problem?.(new URL(text));
}
