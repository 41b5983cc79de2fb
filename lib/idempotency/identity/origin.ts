// A key such as 'refund:<orderId>' does not say who has sent a request, or with what content. Its origin does.
import { fingerprintOf } from '../../core/fingerprint.js';
import { canonicalKey, MAX_KEY_LENGTH } from '../../core/keys/index.js';
import { hasMethod, isObject } from '../../core/options/index.js';
import { describeNonData, typeOf } from '../../utils/plain-data.js';

/**
 * The digests of a request's parts, by name. A repeat must agree with the first request in every part that both have,
 * so a part whose digest is computed differently needs a new name.
 */
export type Origin = Readonly<Record<string, string>>;

/** Keeps 128 bits of a digest, because every record has several. */
const DIGEST_LENGTH = 32;

export function differenceOf(origin: Origin, stored: unknown): string | undefined {
  if (!isObject(stored)) return undefined;
  return Object.keys(origin).find((name) => stored[name] && origin[name] !== stored[name]);
}

/** The origin of the application's own call of a handler, whose outcome may be that of any user. */
export const NO_CALLER: Origin = { caller: 'none' };

export function callerOrigin(caller: string | null): Origin {
  return caller === null ? {} : { caller: fingerprintOf([caller], 'the scope').slice(0, DIGEST_LENGTH) };
}

/** @param suffix keeps the parts from being compared with those of another method */
export function contentOrigin(content: Readonly<Record<string, unknown>>, callSite: string, suffix = ''): Origin {
  const digestOf = (data: unknown): string => fingerprintOf(data ?? {}, callSite, normalize).slice(0, DIGEST_LENGTH);
  return Object.fromEntries(Object.entries(content).map(([name, data]) => [name + suffix, digestOf(data)]));
}

/** Converts a DTO instance to plain data, and lowercases the IDs in a string, as in a key. */
function normalize(value: unknown): unknown {
  if (typeof value === 'string') return value.length <= MAX_KEY_LENGTH ? canonicalKey(value) : value;
  if (!isObject(value) || describeNonData(value) === undefined) return value;
  if (hasMethod(value, 'toJSON')) return (value as { toJSON(): unknown }).toJSON();
  return typeOf(value) === 'Object' ? { ...value } : value;
}
