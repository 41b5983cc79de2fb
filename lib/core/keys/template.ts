import { LockKeyError } from '../errors/index.js';
import { keyBuilder, missingSeparatorError } from './lock-key.js';
import { property } from './parameters.js';

export interface Placeholder {
  /** The text between the angle brackets: `dto.items.0.id`. */
  readonly text: string;
  /** The first segment: a parameter name, a position, `this` or `ctx`. */
  readonly root: string;
  readonly path: readonly string[];
  /** The literal text that follows the placeholder. */
  readonly next: string;
}

interface Template {
  readonly start: string;
  readonly placeholders: readonly Placeholder[];
}

const PLACEHOLDER = /<([\p{ID_Start}$_\d][\p{ID_Continue}$]*(?:\.[\p{ID_Continue}$-]+)*)>/u;

/** Parses a key template such as `order:<orderId>:<dto.items.0.id>`. */
export function parseTemplate(template: string, callSite: string): Template {
  if (template === '')
    throw new LockKeyError(`${callSite}: the key is empty. Name what must be exclusive, as in 'order:<orderId>'.`);
  if (/[$#]\{/.test(template)) {
    throw new LockKeyError(
      `${callSite}: '${template}' has a '\${' or '#{', which is plain text here, so all calls would share one key. ` +
        "A placeholder is written <parameter>, as in 'order:<orderId>'.",
    );
  }
  const parts = template.split(PLACEHOLDER);
  // split() puts the captured placeholders at the odd indexes.
  const placeholders = parts.flatMap((text, index): Placeholder[] => {
    if (index % 2 === 0) return [];
    const [root = '', ...path] = text.split('.');
    return [{ text, root, path, next: parts[index + 1] as string }];
  });
  const literals = parts.filter((_, index) => index % 2 === 0);
  if (literals.some((literal) => /[<>]/.test(literal))) {
    throw new LockKeyError(
      `${callSite}: '${template}' has a '<' or '>' that is not part of a placeholder. A placeholder is <parameter>, ` +
        '<parameter.path>, <0>, <this.property> or <ctx.path>; for anything else use a function as the key.',
    );
  }
  if (placeholders.slice(0, -1).some(({ next }) => next === '')) throw missingSeparatorError(callSite);
  return { start: literals[0] as string, placeholders };
}

/** Matches the placeholders that read an argument or the request. */
const CALL_PLACEHOLDERS = /<(?!this\.)[^<>]+>/g;

/** The name of a job or an idempotent operation. With `<this.…>`, each instance of a class has its own. */
export class NameTemplate {
  readonly #build: (instance: unknown) => string;

  constructor(
    readonly text: string,
    callSite: string,
  ) {
    const { start, placeholders } = parseTemplate(text, callSite);
    const parts = placeholders.map(({ text: placeholder, path, next }) => ({
      name: `<${placeholder}>`,
      read: (instance: unknown) => path.reduce(property, instance),
      next,
    }));
    this.#build = keyBuilder(start, parts, callSite, 'the name');
  }

  /** Whether a template has a placeholder whose value differs between calls. */
  static dependsOnCall(text: string): boolean {
    return text.search(CALL_PLACEHOLDERS) !== -1;
  }

  static withoutCall(text: string): string {
    return text.replace(CALL_PLACEHOLDERS, '*');
  }

  resolve(instance: unknown): string {
    return this.#build(instance);
  }

  /** Returns `undefined` if a value is not available. A getter may throw outside a request. */
  tryResolve(instance: unknown): string | undefined {
    try {
      return this.resolve(instance);
    } catch {
      return undefined;
    }
  }
}
