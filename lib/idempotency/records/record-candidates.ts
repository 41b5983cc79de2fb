// Stores cannot search, so this derives the possible keys of a record from the key that a user knows.
import { canonicalKey, checkKey, checkText, mapIds } from '../../core/keys/index.js';
import { optionError } from '../../core/options/index.js';
import { parseJson } from '../../utils/parse-json.js';
import { show } from '../../utils/show.js';
import { keyIn } from '../identity/header-value.js';
import { HEADER_OPERATION, headerKeyOf } from '../identity/record-key.js';

const RUN_OPERATION = 'run()';
/** How many of the last segments of a key may be values. Each doubles the number of names to try. */
const MAX_VALUES = 8;

export interface Candidate {
  /** The operation as a user names it. */
  readonly operation: string;
  /** The operation in the key of the record. */
  readonly name: string | undefined;
  /** The spellings of the key, the canonical one first. Each can have a copy of the record. */
  readonly keys: readonly string[];
}

export interface Selection {
  readonly operation?: string | undefined;
  readonly scope?: string | number | undefined;
}

/** @param known the names of the application's operations */
export function candidatesFor(
  key: string,
  { operation, scope }: Selection,
  known: readonly string[],
  callSite: string,
): Candidate[] {
  checkText(key, callSite);
  if (scope !== undefined) {
    if (operation !== undefined) return [headerCandidate(operation, scope === 'global' ? null : String(scope), key)];
    throw optionError(
      callSite,
      "scope belongs to a header() key. Pass its route as operation too, such as 'POST /orders'",
    );
  }
  if (operation?.includes('<this.'))
    throw optionError(callSite, `operation is ${show(operation)}. Replace each <this.…> with its value`);
  const pasted = parseJson(key);
  const routes = isHeaderKey(pasted) ? [headerCandidate(...pasted)] : [];
  // A placeholder is plain text in a header. In any other key, it could address the record of another operation.
  if (routes.length === 0) checkKey(key, callSite);
  const keys = spellingsOf(key);
  const names = operation === undefined ? new Set([RUN_OPERATION, ...known, ...templateNamesOf(key)]) : [operation];
  const named = [...names].map((each) => ({ operation: each, name: each === RUN_OPERATION ? undefined : each, keys }));
  return [...routes.filter((route) => operation === undefined || route.operation === operation), ...named];
}

function isHeaderKey(parts: unknown): parts is Parameters<typeof headerKeyOf> {
  if (!Array.isArray(parts) || parts.length !== 3) return false;
  const [route, scope, value] = parts as unknown[];
  return typeof route === 'string' && (scope === null || typeof scope === 'string') && typeof value === 'string';
}

function headerCandidate(route: string, scope: string | null, given: string): Candidate {
  // The value may have been quoted, and the header sent twice.
  const values = spellingsOf(keyOrValue(given))
    .flatMap((value) => [value, JSON.stringify(value)])
    .flatMap((value) => [value, `${value}, ${value}`, `${value},${value}`]);
  const keys = (scope === null ? [null] : spellingsOf(scope)).flatMap((owner) =>
    [...new Set([...values, given])].map((value) => headerKeyOf(route, owner, value)),
  );
  return { operation: route, name: HEADER_OPERATION, keys };
}

function keyOrValue(value: string): string {
  try {
    return keyIn(value, '');
  } catch {
    // 0.1.0 stored records for values that keyIn() refuses.
    return value;
  }
}

function spellingsOf(key: string): string[] {
  return [...new Set([canonicalKey(key), key, mapIds(key, (id) => id.toUpperCase())])];
}

/** Returns the names of the templates that can yield a key, if their placeholders are whole segments. */
function templateNamesOf(key: string): string[] {
  const segments = key.split(':');
  const variable = segments.splice(-MAX_VALUES);
  return variable
    .reduce((names, segment) => names.flatMap((name) => [segment, '*'].map((next) => [...name, next])), [segments])
    .map((name) => name.join(':'));
}
