/** Up to bson 4, the brand is spelled `ObjectID`. A `UUID` is the only `Binary` with `toHexString()`. */
const BRANDS: readonly unknown[] = ['ObjectId', 'ObjectID', 'UUID', 'Binary'];

/** Returns the hex string of a BSON `ObjectId` or `UUID`, and any other value unchanged. */
export function unwrapBsonId(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  const id = value as { readonly _bsontype?: unknown; toHexString?: () => unknown };
  // A client's JSON can carry the brand, but not the method.
  return typeof id.toHexString === 'function' && BRANDS.includes(id._bsontype) ? id.toHexString() : value;
}
