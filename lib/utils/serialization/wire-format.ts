// Version 15 of V8's wire format (`value-serializer.cc`), with the binary views that Node adds. `v8.serialize()` is not
// used, because a newer V8 writes a version that older ones refuse, and Bun has another format.

export const HEADER = 0xff;
export const VERSION = 15;

const code = (character: string): number => character.charCodeAt(0);

export const Tag = {
  Padding: 0,
  Undefined: code('_'),
  Null: code('0'),
  True: code('T'),
  False: code('F'),
  Int32: code('I'),
  Double: code('N'),
  BigInt: code('Z'),
  Latin1String: code('"'),
  Utf16String: code('c'),
  /** Followed by the position of an earlier object among all objects. */
  Reference: code('^'),
  Object: code('o'),
  ObjectEnd: code('{'),
  DenseArray: code('A'),
  DenseArrayEnd: code('$'),
  SparseArray: code('a'),
  SparseArrayEnd: code('@'),
  Date: code('D'),
  RegExp: code('R'),
  Map: code(';'),
  MapEnd: code(':'),
  Set: code("'"),
  SetEnd: code(','),
  ArrayBuffer: code('B'),
  ResizableArrayBuffer: code('~'),
  View: code('\\'),
} as const;

/** The classes of binary views, by their number. */
export const VIEW_TYPES = [
  ...['Int8Array', 'Uint8Array', 'Uint8ClampedArray', 'Int16Array', 'Uint16Array', 'Int32Array', 'Uint32Array'],
  ...['Float32Array', 'Float64Array', 'DataView', 'Buffer', 'BigInt64Array', 'BigUint64Array', 'Float16Array'],
];

/** The flags of a regular expression, by the position of their bit. */
export const REGEXP_FLAGS = ['g', 'i', 'm', 'y', 'u', 's', 'l', 'd', 'v'];
