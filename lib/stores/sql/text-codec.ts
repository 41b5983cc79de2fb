import { unicodeEscape } from '../../utils/printable.js';

/** Converts text for the columns of a database, whose encoding may lack some characters. */
export interface TextCodec {
  /** Works character by character, so that the server can still search for a prefix. */
  encode(text: string): string;
  decode(stored: string): string;
  /** Returns JSON with the same value, which therefore needs no decoding. */
  encodeJson(json: string): string;
}

const unchanged = (text: string): string => text;

export const VERBATIM: TextCodec = { encode: unchanged, decode: unchanged, encodeJson: unchanged };

const unescape = (_: string, hex: string): string => String.fromCharCode(Number.parseInt(hex, 16));

/** Escapes the UTF-16 code units that match `missing` as JSON does, such as `\u8ba2`. */
export function escaping(missing: RegExp): TextCodec {
  const encodeJson = (json: string): string => json.replaceAll(missing, unicodeEscape);
  return {
    encode: (text) => encodeJson(text.replaceAll('\\', unicodeEscape)),
    decode: (stored) => stored.replaceAll(/\\u([\da-f]{4})/g, unescape),
    encodeJson,
  };
}
