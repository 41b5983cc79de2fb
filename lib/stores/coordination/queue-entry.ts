import type { HolderInfo } from '../../core/contract/index.js';
import { parseJson } from '../../utils/parse-json.js';

export interface Entry {
  /** The entry's name on the server. It is unique only among the existing entries. */
  readonly id: string;
  /** The revision that created the entry, which is greater than that of every earlier entry. */
  readonly fence: bigint;
}

/** The local state of the entry that one owner has, or may have. */
export class EntryState {
  /** Whether the entry is being removed. It is then not reused, and its deletion is no lost lock. */
  leaving = false;
  #removals = 0;

  get removalPending(): boolean {
    return this.leaving && this.#removals === 0;
  }

  /** Removals may overlap, because an earlier one may miss an entry that was requested after it. */
  async remove(removal: () => Promise<boolean>): Promise<boolean> {
    this.leaving = true;
    this.#removals += 1;
    try {
      return await removal();
    } finally {
      this.#removals -= 1;
    }
  }
}

export function parseEntryValue(value: Buffer | undefined): {
  readonly owner?: string | undefined;
  readonly label?: string | undefined;
  readonly key?: string | undefined;
} {
  const { owner, label, key } = fieldsOf(value);
  return { owner: text(owner), label: text(label), key: text(key) };
}

export function fieldsOf(value: Buffer | undefined): Readonly<Record<string, unknown>> {
  return Object(parseJson(String(value))) as Record<string, unknown>;
}

export function holderIn(value: Buffer | undefined): HolderInfo | undefined {
  const { label } = parseEntryValue(value);
  return label === undefined ? undefined : { label };
}

function text(value: unknown): string | undefined {
  return typeof value === 'string' && value !== '' ? value : undefined;
}
