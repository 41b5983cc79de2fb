// A durable job stores its values as the labels of long leases, so it needs no table of its own.
import { parseJson } from '../../utils/parse-json.js';

const VERSION = 1;

export interface Place<T> {
  readonly key: string;
  encode(value: T): string;
  /** Returns `undefined` for an unknown format. */
  decode(label?: string): T | undefined;
  /** In ms. */
  ttl(value: T, now: number): number;
}

/** The text comes last, because MySQL keeps only 255 characters. No field may contain a brace. */
export function encodeLabel(fields: object, text: string): string {
  return `${JSON.stringify({ v: VERSION, ...fields })} ${text}`;
}

export function decodeLabel(label = ''): { readonly fields: object; readonly text: string } | undefined {
  const [, json = '', text = ''] = /^(\{.*?\}) ?(.*)$/s.exec(label) ?? [];
  const { v, ...fields } = Object(parseJson(json)) as { readonly v: unknown };
  return v === VERSION ? { fields, text } : undefined;
}
