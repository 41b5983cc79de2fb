/**
 * Converts a value to a string, and escapes the characters with which it could forge a log line or control a terminal.
 */
export function printable(value: unknown): string {
  return String(value).replace(
    /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
