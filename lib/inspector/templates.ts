import { canonicalKey } from '../core/keys/index.js';

/** Bounds memory if templates are built from data. */
const MAX_TEMPLATES = 1_000;

export const literalsOf = (template: string): string[] => template.split(/<[^<>]+>/);

/** Maps keys back to their templates, which stores do not keep. */
export class Templates {
  readonly #literals = new Map<string, readonly string[]>();
  #sorted: readonly (readonly [template: string, literals: readonly string[]])[] | undefined;

  add(template: string): void {
    if (this.has(template) || this.#literals.size >= MAX_TEMPLATES) return;
    this.#literals.set(template, literalsOf(canonicalKey(template)));
    this.#sorted = undefined;
  }

  has(template: string): boolean {
    return this.#literals.has(template);
  }

  hasPrefix(prefix: string): boolean {
    return [...this.#literals.keys()].some((template) => template.startsWith(prefix));
  }

  /** Returns the matching template with the most fixed text. */
  of(key: string): string | undefined {
    this.#sorted ??= [...this.#literals].sort(([, a], [, b]) => b.join('').length - a.join('').length);
    return this.#sorted.find(([, literals]) => matches(key, literals))?.[0];
  }
}

/** Matches in one pass, where a regular expression would backtrack through every division of the key. */
function matches(key: string, [first = '', ...rest]: readonly string[]): boolean {
  if (!key.startsWith(first)) return false;
  let start = first.length;
  for (const [index, literal] of rest.entries()) {
    const end = index === rest.length - 1 ? key.length - literal.length : key.indexOf(literal, start + 1);
    // A value is not empty and contains no colon: see valueEncoder().
    if (end <= start || !key.startsWith(literal, end) || key.slice(start, end).includes(':')) return false;
    start = end + literal.length;
  }
  return start === key.length;
}
