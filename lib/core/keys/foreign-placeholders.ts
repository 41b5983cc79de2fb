// Refuses the placeholders of other tools in a declared key. As plain text, they would give all calls one key.
import { section } from '../../utils/pages.js';
import { showKey } from '../../utils/show.js';
import { LockKeyError } from '../errors/index.js';
import { checkLength } from './lock-key.js';
import { NameTemplate } from './template.js';

export interface KeyContext {
  readonly names: readonly string[];
  /** Whether a tag may be followed by `rest`, which does not depend on the call. */
  readonly allowsTag: (rest: string) => boolean;
  /** `path` is empty for a placeholder without a name. */
  readonly advise: (path: string) => string;
  /** The advice on how to keep the key as it is. */
  readonly literally: string;
  readonly callSite: string;
}

const NAME = String.raw`[\p{ID_Start}$_][\p{ID_Continue}$]*`;
const PATH = String.raw`${NAME}(?:\.[\p{ID_Continue}$-]+)*`;
const ENCLOSED = String.raw`(?:${NAME}|\d+)(?:[.-][\p{ID_Continue}$]+)*`;
const IN_WORD = String.raw`(?<=[\p{L}\p{N}>])`;

/**
 * The placeholder styles, by capture group:
 * - `own` is this package's.
 * - `sure` has no other meaning: `${id}`, `#{#id}`, `{{id}}`, `{ id }`, `{}`, `%s`, `%(id)s`, `$1` and `?`.
 * - `word` is usually text: `Orders#pay`, `Orders::pay`, `@acme/billing`.
 * - `tag` can also be a tag, such as a Redis hash tag: `{id}` and `[id]`.
 * - `marked` is almost always a placeholder: `#id`, `$id`, `/:id` and `%id%`.
 */
const SPELLINGS = new RegExp(
  [
    '(?<own><[^<>]*>)',
    String.raw`(?<sure>[$#]\{[^{}<]*\}|\{\{[^{}<]*\}\}|\{(?:\s+${ENCLOSED}\s*|${ENCLOSED}\s+)?\}|` +
      String.raw`%(?:\(${NAME}\)|\d\$)?[sd](?![\p{L}\p{N}])|\$\d+(?![\p{L}\p{N}])|(?<=:)\?(?=:|$))`,
    String.raw`(?<word>(?:${IN_WORD}[#$]|@|(?<=^|[\s:.-]):)${PATH})`,
    String.raw`(?<tag>\{${ENCLOSED}\}|\[${ENCLOSED}\])`,
    String.raw`(?<marked>(?:[#$]|(?<=/):)${PATH}|%(?![\da-fA-F]{2}%)${NAME}%)`,
  ].join('|'),
  'gu',
);
/** A key without placeholders may have a bare name as a whole, or as one of its later segments. */
const BARE_NAMES = new RegExp(String.raw`^(?:${PATH}|\d+(?:\.${PATH})?)$|(?<=:)${PATH}`, 'gu');
/** Names that are never those of a tag. */
const NAMES_A_VALUE = /^(?:this|ctx)\.|(?:^|[._-])(?:id|ID)$|\p{Ll}I[dD]$/u;

/** Refuses text that can be a placeholder, unless it stands where a tag does and names no parameter or ID. */
export function refuseForeignPlaceholders(template: string, context: KeyContext): void {
  checkLength(template.replace(/<[^<>]*>/g, ''), 'the key', context.callSite);
  const isParameter = (path: string): boolean => context.names.includes(path.split('.')[0] as string);
  const refuse = (text: string): never => {
    const path = pathIn(text);
    const known = [path, camelCase(path)].find((each) => isParameter(each));
    const fix = known === undefined ? context.advise(path) : `Write <${known}> for the parameter's value.`;
    const problem = `${context.callSite}: ${text} is plain text in a key, so it is the same for every value.`;
    // No key can contain '${', however it is built, so none that has it is deployed.
    if (text.startsWith('${')) throw new LockKeyError(`${problem} ${fix}`);
    throw new LockKeyError(
      `${problem} If the key is already deployed, or its text is meant literally, ${context.literally}. Otherwise, change it. ${fix} ` +
        `A new key does not exclude instances that have the old one, and has no records: see ${section('Changing a key', 'guides/changing-a-running-system.md')}.`,
    );
  };
  for (const { 0: text, index, groups: { own, sure, word, tag } = {} } of template.matchAll(SPELLINGS)) {
    if (own !== undefined) continue;
    const path = pathIn(text);
    if (sure !== undefined || NAMES_A_VALUE.test(path) || isParameter(path) || isParameter(camelCase(path)))
      refuse(text);
    const rest = template.slice(index + text.length);
    const standsLikeTag = (index === 0 && rest !== '') || NameTemplate.dependsOnCall(rest) || context.allowsTag(rest);
    if (word === undefined && !(tag !== undefined && standsLikeTag)) refuse(text);
  }
  if (!template.includes('<')) for (const [text] of template.matchAll(BARE_NAMES)) if (isParameter(text)) refuse(text);
}

/** Returns the key of a job or an election. An arrow function returns a key that is meant literally. */
export function declaredName(key: unknown, callSite: string, advise: KeyContext['advise']): unknown {
  if (typeof key === 'function' && key.length === 0 && key.prototype === undefined) return (key as () => unknown)();
  if (typeof key !== 'string') return key;
  // A value is at the end, as in 'report:{tenant}'. If it were taken for a tag, one tenant's work would be skipped.
  const allowsTag = (rest: string): boolean => rest !== '' || /^[{[][^{[]*$/.test(key);
  const literally = `pass a function, which keeps the key: () => ${showKey(key)}`;
  refuseForeignPlaceholders(key, { names: [], allowsTag, advise, literally, callSite });
  return key;
}

/** Returns the path that a placeholder reads, or `''` if it names none. */
function pathIn(text: string): string {
  // SpEL writes a position as #p0 or #a0. Other tools count from 1, or in the order of the placeholders.
  const inner = text.replace(/^%\((.*)\)[sd]$/, '$1').replace(/#[pa](?=\d+\b)/, '#');
  if (/^(%\d\$|%[sd]$|\$\d)/.test(inner)) return '';
  return new RegExp(String.raw`^[\s{[#$%:@]*(${ENCLOSED})[\s}\]%]*$`, 'u').exec(inner)?.[1] ?? '';
}

function camelCase(path: string): string {
  return path.replace(/^[^.]*/, (root) => root.replace(/(?<=.)[_-](\p{L})/gu, (_, next: string) => next.toUpperCase()));
}
