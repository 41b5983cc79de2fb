import type { HolderInfo } from '../../core/contract/index.js';

/** Parses the JSON value of an entry. Missing or malformed fields are `undefined`. */
export function parseEntryValue(value: Buffer | undefined): {
  readonly owner?: string | undefined;
  readonly label?: string | undefined;
  readonly key?: string | undefined;
} {
  try {
    const { owner, label, key } = Object(JSON.parse(String(value))) as Record<string, unknown>;
    return { owner: text(owner), label: text(label), key: text(key) };
  } catch {
    return {};
  }
}

/** Returns the holder information that waiters are given about an entry. */
export function holderIn(value: Buffer | undefined): HolderInfo | undefined {
  const { label } = parseEntryValue(value);
  return label === undefined ? undefined : { label };
}

function text(value: unknown): string | undefined {
  return typeof value === 'string' && value !== '' ? value : undefined;
}
