/**
 * Converts a value to a string, and escapes the characters with which it could forge a log line or control a terminal.
 */
export function printable(value: unknown): string {
  return String(value).replace(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu, unicodeEscape);
}

/** Writes each UTF-16 code unit of a character as a JSON escape, such as `\u000a`. */
export function unicodeEscape(character: string): string {
  return character.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}
