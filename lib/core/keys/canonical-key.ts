/** A template escapes the hyphens of a value that a hyphen follows. */
const HYPHEN = '(?:-|%2D)';
/** The digits of an escape before an ID are not its own. */
const UUID = `(?<!%[\\da-f]?)[\\da-f]{8}(?:${HYPHEN}[\\da-f]{4}){3}${HYPHEN}[\\da-f]{12}`;
/** An ObjectId, or a UUID without hyphens, that is no part of a longer hexadecimal number. */
const HEX_ID = '(?<=^|[^\\da-f%]|%[\\da-f]{2})(?:[\\da-f]{32}|[\\da-f]{24})(?![\\da-f])';
const ID = new RegExp(`${UUID}|${HEX_ID}`, 'gi');
/** A cheap test before `ID`: every UUID and ObjectId has 12 hexadecimal digits in a row. */
const HEX_RUN = /[\dA-Fa-f]{12}/;

/** Rewrites each UUID and ObjectId in a key. Escapes stay in upper case. */
export function mapIds(key: string, rewrite: (id: string) => string): string {
  return key.replace(ID, (id) => id.split('%2D').map(rewrite).join('%2D'));
}

/** Lowercases the UUIDs and ObjectIds of a key, because databases ignore their case. */
export function canonicalKey(key: string): string {
  return key.length >= 24 && /[A-F]/.test(key) && HEX_RUN.test(key) ? mapIds(key, (id) => id.toLowerCase()) : key;
}
