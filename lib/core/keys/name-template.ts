import { valueEncoder } from './key-value.js';
import { property } from './parameters.js';
import { parseTemplate } from './template.js';

/** Matches the placeholders that read an argument or the request. */
const CALL_PLACEHOLDERS = /<(?!this\.)[^<>]+>/g;

/** The name of a job or of an idempotent operation. `<this.…>` placeholders give each instance of a class a name of its own. */
export class NameTemplate {
  readonly #start: string;
  readonly #values: readonly ((instance: unknown) => string)[];

  /** @throws LockKeyError if the template is malformed */
  constructor(
    readonly text: string,
    place: string,
  ) {
    const { start, placeholders } = parseTemplate(text, place);
    this.#start = start;
    this.#values = placeholders.map(({ text: placeholder, path, next }) => {
      const encode = valueEncoder(next);
      return (instance) => encode(path.reduce(property, instance), `<${placeholder}>`, place) + next;
    });
  }

  /** Whether a template has a placeholder that a name cannot have, because its value differs between calls. */
  static dependsOnCall(text: string): boolean {
    return text.search(CALL_PLACEHOLDERS) !== -1;
  }

  /** Replaces each such placeholder with `*`. */
  static withoutCall(text: string): string {
    return text.replace(CALL_PLACEHOLDERS, '*');
  }

  /** @throws LockKeyError if a placeholder has no valid value */
  resolve(instance: unknown): string {
    return this.#start + this.#values.map((value) => value(instance)).join('');
  }

  /** Like {@link resolve}, but returns `undefined` if a value is not available. A getter may throw outside a request. */
  tryResolve(instance: unknown): string | undefined {
    try {
      return this.resolve(instance);
    } catch {
      return undefined;
    }
  }
}
