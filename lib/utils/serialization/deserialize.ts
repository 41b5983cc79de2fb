import { deserialize as deserializeNative } from 'node:v8';
import { HEADER, REGEXP_FLAGS, Tag, VERSION, VIEW_TYPES } from './wire-format.js';

/** Version 16 differs only in allowing buffers above 4 GB. */
const READABLE_VERSIONS: readonly unknown[] = [VERSION, 16];

/** V8 copies a slice of up to this length. A longer one would keep its whole record in memory. */
const MAX_COPIED_SLICE = 12;
const MAX_ARRAY_LENGTH = 2 ** 32 - 1;

/** Reads the output of `serialize()`, or of `v8.serialize()` in release 0.1.0. */
export function deserialize(bytes: Buffer): unknown {
  try {
    // On Bun, 0.1.0 wrote a format that only Bun can read.
    return bytes[0] === HEADER ? new Reader(bytes).read() : deserializeNative(bytes);
  } catch {
    throw unknownFormat();
  }
}

export function unknownFormat(): Error {
  return new Error('its data is damaged, or was written by a later release, or by 0.1.0 on another runtime');
}

class Reader {
  /** Starts after the header and the version. */
  #offset = 2;
  readonly #objects: object[] = [];
  /** Slicing this string is much faster than a call into the runtime. */
  readonly #characters: string;

  constructor(private readonly bytes: Buffer) {
    this.#characters = bytes.toString('latin1');
  }

  read(): unknown {
    if (!READABLE_VERSIONS.includes(this.bytes[1])) throw unknownFormat();
    const data = this.#value();
    if (this.#offset < this.bytes.length) throw unknownFormat();
    return data;
  }

  #value(): unknown {
    switch (this.#tag()) {
      case Tag.Latin1String:
        return this.#latin1String();
      case Tag.Utf16String:
        return this.bytes.toString('utf16le', this.#skip(this.#varint()), this.#offset);
      case Tag.Int32: {
        const zigZag = this.#varint();
        return (zigZag >>> 1) ^ -(zigZag & 1);
      }
      case Tag.Double:
        return this.#double();
      case Tag.True:
        return true;
      case Tag.False:
        return false;
      case Tag.Null:
        return null;
      case Tag.Undefined:
        return undefined;
      case Tag.BigInt:
        return this.#bigint();
      case Tag.Object:
        return this.#properties(this.#remember({}), Tag.ObjectEnd);
      case Tag.DenseArray:
        return this.#array(this.#varint(), Tag.DenseArrayEnd);
      case Tag.SparseArray:
        return this.#array(this.#varint(), Tag.SparseArrayEnd);
      case Tag.Map: {
        const map = this.#remember(new Map());
        while (!this.#ends(Tag.MapEnd, 2 * map.size)) map.set(this.#value(), this.#value());
        return map;
      }
      case Tag.Set: {
        const set = this.#remember(new Set());
        while (!this.#ends(Tag.SetEnd, set.size)) set.add(this.#value());
        return set;
      }
      case Tag.Date:
        return this.#remember(new Date(this.#double()));
      case Tag.RegExp:
        return this.#remember(this.#regExp());
      case Tag.ArrayBuffer:
        return this.#remember(this.#copy(this.#varint()));
      case Tag.ResizableArrayBuffer: {
        const size = this.#varint();
        // Its maximum size. Only the bytes are data.
        this.#varint();
        return this.#remember(this.#copy(size));
      }
      case Tag.View:
        return this.#remember(this.#view());
      case Tag.Reference: {
        const object = this.#objects[this.#varint()];
        if (object !== undefined) return object;
      }
    }
    throw unknownFormat();
  }

  #remember<T extends object>(object: T): T {
    this.#objects.push(object);
    return object;
  }

  #array(length: number, end: number): unknown[] {
    const array = this.#remember<unknown[]>([]);
    if (end === Tag.DenseArrayEnd) while (array.length < length) array.push(this.#value());
    // V8 allocates the holes of an array of up to 33 million elements, unless it has been longer before.
    else Object.assign(array, { length: MAX_ARRAY_LENGTH }).length = length;
    this.#properties(array, end);
    if (array.length !== length || this.#varint() !== length) throw unknownFormat();
    return array;
  }

  #properties(object: object, end: number): object {
    for (let count = 0; !this.#ends(end, count); count += 1) {
      const name = this.#text();
      if (name === 'length' && Array.isArray(object)) throw unknownFormat();
      const value = this.#value();
      // An assignment would replace the prototype.
      if (name === '__proto__')
        Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
      else (object as Record<string, unknown>)[name] = value;
    }
    return object;
  }

  /** Reads the end tag and the member count, if they come next. */
  #ends(end: number, count: number): boolean {
    if (this.bytes[this.#offset] !== end) return false;
    this.#offset += 1;
    if (this.#varint() !== count) throw unknownFormat();
    return true;
  }

  /** Accepts only a string or an index, because any other value's text could be far longer than its bytes. */
  #text(): string {
    const value = this.#value();
    if (typeof value !== 'string' && typeof value !== 'number') throw unknownFormat();
    return String(value);
  }

  #regExp(): RegExp {
    const [source, bits] = [this.#text(), this.#varint()];
    return new RegExp(source, REGEXP_FLAGS.filter((_, bit) => bits & (2 ** bit)).join(''));
  }

  #view(): object {
    const [type = '', buffer] = [VIEW_TYPES[this.#varint()], this.#copy(this.#varint())];
    if (type === 'Buffer') return Buffer.from(buffer);
    const View = Reflect.get(globalThis, type) as (new (buffer: ArrayBuffer) => object) | undefined;
    if (View === undefined) throw unknownFormat();
    return new View(buffer);
  }

  #bigint(): bigint {
    const sizeAndSign = this.#varint();
    const hex = Buffer.from(this.#copy(sizeAndSign >>> 1))
      .reverse()
      .toString('hex');
    return BigInt(`0x0${hex}`) * (sizeAndSign & 1 ? -1n : 1n);
  }

  #latin1String(): string {
    const size = this.#varint();
    const start = this.#skip(size);
    if (size <= MAX_COPIED_SLICE) return this.#characters.slice(start, this.#offset);
    return this.bytes.toString('latin1', start, this.#offset);
  }

  #double(): number {
    return this.bytes.readDoubleLE(this.#skip(8));
  }

  #copy(size: number): ArrayBuffer {
    const start = this.#skip(size);
    return new Uint8Array(this.bytes.subarray(start, this.#offset)).buffer;
  }

  #tag(): number {
    const tag = this.#byte();
    // V8 aligns strings of two-byte characters.
    return tag === Tag.Padding ? this.#byte() : tag;
  }

  #varint(): number {
    let number = 0;
    for (let factor = 1; ; factor *= 0x80) {
      const byte = this.#byte();
      number += (byte & 0x7f) * factor;
      if (byte < 0x80) return number;
    }
  }

  #byte(): number {
    return this.bytes[this.#skip(1)] ?? 0;
  }

  #skip(size: number): number {
    const start = this.#offset;
    this.#offset += size;
    // Negated, because a damaged size can be NaN.
    if (!(this.#offset <= this.bytes.length)) throw unknownFormat();
    return start;
  }
}
