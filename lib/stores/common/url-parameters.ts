import type { LockOptionsError } from '../../core/errors/index.js';

/** Creates the error for a URL. `problem` follows the option's name in the message. */
export type Refuse = (problem: string) => LockOptionsError;

export interface UrlParameter {
  readonly name: string;
  readonly key: string;
  readonly value: string;
  /** `name=value`, as it was written. Drivers differ in how they decode it. */
  readonly text: string;
  /** The parameter's name in messages, or its position if the name may be part of a secret. */
  readonly label: string;
}

/** Normalizes spellings such as `ssl-mode`, `ssl_mode` and `sslMode`. */
export function plainWord(text: string): string {
  return text.toLowerCase().replaceAll(/[\s_-]/g, '');
}

/**
 * Splits a URL into its base and its parameters. Refuses a wrong separator, which would hide a parameter from the
 * driver: it could ask for TLS, or be a password that messages would show as part of the address.
 */
export function splitUrl(url: string, refuse: Refuse): { base: string; parameters: UrlParameter[] } {
  const [, base = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(url) ?? [];
  if (url.includes('#')) throw refuse("has a '#', after which the driver would ignore it. In a value, write %23");
  if (base.slice(base.lastIndexOf('@') + 1).includes('=') || /[?;][\w-]+=/.test(query))
    throw refuse(
      "has a misplaced parameter. Write '?' before the first, and '&' before each further one. In a value, write %3D for '='",
    );
  const texts = query.split('&').filter(Boolean);
  const parameters = texts.map((text, index): UrlParameter => {
    const [[name, value] = ['', '']] = new URLSearchParams(text);
    // An unescaped '&' or '?' turns the rest of a password into parameters.
    const mayBeSecret =
      !/^[\w.-]+=/.test(text) ||
      texts.slice(0, index).some((earlier) => /^[^=]*(pass|pwd|secret|token|auth\w*properties)/i.test(earlier)) ||
      texts.slice(index).some((later) => later.includes('@'));
    const label =
      mayBeSecret && !/^(user|password|host|port|database)=/.test(text)
        ? `a parameter at position ${index + 1}`
        : `the parameter ${name}`;
    return { name, key: plainWord(name), value, text, label };
  });
  return { base, parameters };
}

export function joinUrl(base: string, parameters: readonly string[]): string {
  return parameters.length === 0 ? base : `${base}?${parameters.join('&')}`;
}
