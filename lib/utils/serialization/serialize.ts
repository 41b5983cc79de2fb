import { typeOf } from '../plain-data.js';
import { HEADER, REGEXP_FLAGS, Tag, VERSION, VIEW_TYPES } from './wire-format.js';

/** Up to this length, a loop copies a string faster than a call into the runtime. */
const SHORT_STRING = 32;
const NOT_LATIN1 = /[\u0100-\uffff]/;

/** Converts plain data to bytes that `deserialize()` reads on any runtime. */
export function serialize(data: unknown): Buffer {
  return new Writer().write(data);
}

class Writer {
  #bytes = Buffer.allocUnsafe(256);
  #length = 0;
  readonly #ids = new Map<object, number>();

  write(data: unknown): Buffer {
    this.#tagged(HEADER, VERSION);
    this.#value(data);
    return this.#bytes.subarray(0, this.#length);
  }

  #value(value: unknown): void {
    if (typeof value === 'string') this.#string(value);
    else if (typeof value === 'number') this.#number(value);
    else if (typeof value === 'boolean') this.#byte(value ? Tag.True : Tag.False);
    else if (typeof value === 'bigint') this.#bigint(value);
    else if (value === undefined) this.#byte(Tag.Undefined);
    else if (value === null) this.#byte(Tag.Null);
    else if (typeof value === 'object') this.#object(value);
    else throw new TypeError(`a ${typeof value} cannot be stored`);
  }

  #object(object: object): void {
    const id = this.#ids.get(object);
    if (id !== undefined) {
      this.#tagged(Tag.Reference, id);
      return;
    }
    this.#ids.set(object, this.#ids.size);
    const type = typeOf(object);
    if (type === 'Array') this.#array(object as unknown[]);
    else if (type === 'Date') this.#double(Tag.Date, (object as Date).getTime());
    else if (type === 'RegExp') this.#regExp(object as RegExp);
    else if (type === 'Map') this.#collection(Tag.Map, [...(object as Map<unknown, unknown>)].flat(), Tag.MapEnd);
    else if (type === 'Set') this.#collection(Tag.Set, [...(object as Set<unknown>)], Tag.SetEnd);
    else if (type === 'ArrayBuffer') this.#arrayBuffer(object as ArrayBuffer);
    else if (ArrayBuffer.isView(object)) this.#view(object, Buffer.isBuffer(object) ? 'Buffer' : type);
    else {
      this.#byte(Tag.Object);
      this.#properties(object, Object.keys(object), Tag.ObjectEnd);
    }
  }

  #array(array: readonly unknown[]): void {
    const { length } = array;
    // The indexes come first, in ascending order.
    const names = Object.keys(array);
    if (length === 0 || names[length - 1] === String(length - 1)) {
      this.#tagged(Tag.DenseArray, length);
      for (let index = 0; index < length; index += 1) this.#value(array[index]);
      this.#properties(array, names.slice(length), Tag.DenseArrayEnd);
    } else {
      this.#tagged(Tag.SparseArray, length);
      this.#properties(array, names, Tag.SparseArrayEnd);
    }
    this.#varint(length);
  }

  #properties(object: object, names: readonly string[], end: number): void {
    for (const name of names) {
      this.#string(name);
      this.#value((object as Record<string, unknown>)[name]);
    }
    this.#tagged(end, names.length);
  }

  #collection(start: number, members: readonly unknown[], end: number): void {
    this.#byte(start);
    for (const member of members) this.#value(member);
    this.#tagged(end, members.length);
  }

  #regExp({ source, flags }: RegExp): void {
    this.#byte(Tag.RegExp);
    this.#string(source);
    this.#varint(REGEXP_FLAGS.reduce((bits, flag, bit) => (flags.includes(flag) ? bits + 2 ** bit : bits), 0));
  }

  #string(text: string): void {
    if (text.length <= SHORT_STRING && this.#shortLatin1(text)) return;
    const isLatin1 = !NOT_LATIN1.test(text);
    const size = isLatin1 ? text.length : 2 * text.length;
    this.#tagged(isLatin1 ? Tag.Latin1String : Tag.Utf16String, size);
    const start = this.#reserve(size);
    this.#bytes.write(text, start, size, isLatin1 ? 'latin1' : 'utf16le');
  }

  /** Writes nothing, and returns `false`, unless the text is Latin-1. */
  #shortLatin1(text: string): boolean {
    const start = this.#reserve(2 + text.length);
    const bytes = this.#bytes;
    bytes[start] = Tag.Latin1String;
    bytes[start + 1] = text.length;
    let bits = 0;
    for (let index = 0; index < text.length; index += 1) bits |= bytes[start + 2 + index] = text.charCodeAt(index);
    if (bits > 0xff) this.#length = start;
    return bits <= 0xff;
  }

  #number(number: number): void {
    // ZigZag encoding keeps small negative numbers short.
    if (Object.is(number | 0, number)) this.#tagged(Tag.Int32, ((number << 1) ^ (number >> 31)) >>> 0);
    else this.#double(Tag.Double, number);
  }

  #double(tag: number, number: number): void {
    this.#byte(tag);
    const start = this.#reserve(8);
    this.#bytes.writeDoubleLE(number, start);
  }

  /** Writes the size and the sign, and then the magnitude in whole 64-bit words. */
  #bigint(bigint: bigint): void {
    const hex = bigint === 0n ? '' : (bigint < 0n ? -bigint : bigint).toString(16);
    const magnitude = Buffer.from(hex.padStart(Math.ceil(hex.length / 16) * 16, '0'), 'hex').reverse();
    this.#tagged(Tag.BigInt, 2 * magnitude.length + Number(bigint < 0n));
    this.#raw(magnitude);
  }

  #arrayBuffer(buffer: ArrayBuffer): void {
    this.#tagged(Tag.ArrayBuffer, buffer.byteLength);
    this.#raw(new Uint8Array(buffer));
  }

  #view({ buffer, byteOffset, byteLength }: ArrayBufferView, type: string): void {
    this.#tagged(Tag.View, VIEW_TYPES.indexOf(type));
    this.#varint(byteLength);
    this.#raw(new Uint8Array(buffer, byteOffset, byteLength));
  }

  #tagged(tag: number, number: number): void {
    this.#byte(tag);
    this.#varint(number);
  }

  #varint(number: number): void {
    for (; number > 0x7f; number >>>= 7) this.#byte((number & 0x7f) | 0x80);
    this.#byte(number);
  }

  #byte(byte: number): void {
    const start = this.#reserve(1);
    this.#bytes[start] = byte;
  }

  #raw(bytes: Uint8Array): void {
    const start = this.#reserve(bytes.length);
    this.#bytes.set(bytes, start);
  }

  /** Returns the offset of `size` further bytes. It may replace the buffer. */
  #reserve(size: number): number {
    const start = this.#length;
    this.#length += size;
    if (this.#length > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(this.#length + this.#bytes.length);
      larger.set(this.#bytes);
      this.#bytes = larger;
    }
    return start;
  }
}
