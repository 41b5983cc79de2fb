declare module 'cluster-key-slot' {
  /** Returns the cluster hash slot of a key, from the CRC-16 of its hash tag. */
  export default function keySlot(key: string | Buffer): number;
}
