import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { optionError } from '../../core/options/index.js';
import { deserialize, unknownFormat } from '../../utils/serialization/deserialize.js';
import { serialize } from '../../utils/serialization/serialize.js';
import type { IdempotencyEncryption } from '../idempotency-options.js';
import { isStoredOutcome, type StoredOutcome } from './outcome.js';

const ALGORITHM = 'aes-256-gcm';
const PLAIN = 'plain';
/** Without this, decryption also accepts a truncated tag, which is easier to forge. */
const GCM_OPTIONS = { authTagLength: 16 };

/** An encoded outcome. It stays off the heap until its text is needed, because many can wait for the store. */
export interface SealedOutcome {
  readonly length: number;
  text(): string;
}

/** A separate function, so that the closure retains only the bytes. */
function sealedOf(name: string, ...parts: readonly Buffer[]): SealedOutcome {
  return {
    length: parts.reduce((sum, { length }) => sum + 1 + 4 * Math.ceil(length / 3), name.length),
    text: () => parts.reduce((text, part) => `${text}.${part.toString('base64')}`, name),
  };
}

/** Converts outcomes to the strings in records, and back: `plain.<data>`, or `<key ID>.<IV>.<data>.<tag>`. */
export class RecordCodec {
  readonly #keys: ReadonlyMap<string, Buffer>;

  constructor(private readonly encryption: IdempotencyEncryption | undefined) {
    const callSite = 'IdempotencyModule: encryption';
    const keys = Object.entries(encryption?.keys ?? {}).map(([id, key]): [string, Buffer] => {
      const bytes = Buffer.isBuffer(key) ? key : Buffer.from(key, 'base64');
      if (bytes.length !== 32)
        throw optionError(callSite, `the key "${id}" has ${bytes.length} bytes, but must have 32`);
      return [id, bytes];
    });
    this.#keys = new Map(keys);
    if (encryption?.current === null) {
      if (!encryption.allowUnencrypted)
        throw optionError(callSite, 'current is null, so records are not encrypted. Set allowUnencrypted too');
    } else if (encryption && !this.#keys.has(encryption.current)) {
      throw optionError(callSite, `current is "${encryption.current}", but there is no such key`);
    }
  }

  /** Binds encrypted content to the record's `key`, so that it cannot be copied to another record. */
  seal(outcome: StoredOutcome, key: string): SealedOutcome {
    const bytes = serialize(outcome);
    const current = this.encryption?.current;
    if (!current) return sealedOf(PLAIN, bytes);
    const iv = randomBytes(12);
    const cipher = createCipheriv(ALGORITHM, this.#keyOf(current), iv).setAAD(Buffer.from(key));
    const sealed = Buffer.concat([cipher.update(bytes), cipher.final()]);
    return sealedOf(current, iv, sealed, cipher.getAuthTag());
  }

  decode(content: unknown, key: string): StoredOutcome {
    const outcome = typeof content === 'string' ? deserialize(this.#bytesOf(content, key)) : content;
    if (!isStoredOutcome(outcome)) throw unknownFormat();
    if (typeof content === 'string') return outcome;
    // A later release stores an outcome as JSON. It is copied, because one reply of the store serves all waiting calls.
    this.#checkUnencrypted();
    return JSON.parse(JSON.stringify(outcome)) as StoredOutcome;
  }

  /** Whoever can write to the store could otherwise forge a response without a key. */
  #checkUnencrypted(): void {
    if (this.encryption && !this.encryption.allowUnencrypted)
      throw new Error('it is not encrypted. Set encryption.allowUnencrypted until such records have expired');
  }

  #bytesOf(text: string, key: string): Buffer {
    if (text.startsWith(`${PLAIN}.`) && !text.includes('.', PLAIN.length + 1)) {
      this.#checkUnencrypted();
      return Buffer.from(text.slice(PLAIN.length + 1), 'base64');
    }
    // The key ID may itself contain dots.
    const segments = text.split('.');
    if (segments.length < 4) throw unknownFormat();
    const [parts, id] = [segments.splice(-3), segments.join('.')];
    const [iv = Buffer.alloc(0), sealed = Buffer.alloc(0), tag = Buffer.alloc(0)] = parts.map((part) =>
      Buffer.from(part, 'base64'),
    );
    const decipher = createDecipheriv(ALGORITHM, this.#keyOf(id), iv, GCM_OPTIONS)
      .setAAD(Buffer.from(key))
      .setAuthTag(tag);
    return Buffer.concat([decipher.update(sealed), decipher.final()]);
  }

  #keyOf(id: string): Buffer {
    const key = this.#keys.get(id);
    if (key === undefined) throw new Error(`there is no encryption key "${id}"`);
    return key;
  }
}
