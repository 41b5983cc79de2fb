import dns, { type LookupAddress } from 'node:dns';
import { jest } from '@jest/globals';

export const IPV4_LOOPBACK: LookupAddress = { address: '127.0.0.1', family: 4 };
export const IPV6_LOOPBACK: LookupAddress = { address: '::1', family: 6 };

/** Resolves every host name to `addresses`, in that order. Returns a function that restores the real lookup. */
export function resolveHostsTo(...addresses: LookupAddress[]): () => void {
  const resolve = (_host: string, _options: object, done: () => void) => process.nextTick(done, null, addresses);
  const lookups = [
    jest.spyOn(dns, 'lookup').mockImplementation(resolve as never),
    jest.spyOn(dns.promises, 'lookup').mockResolvedValue(addresses as never),
  ];
  return () => lookups.forEach((lookup) => lookup.mockRestore());
}
