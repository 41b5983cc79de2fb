import { createRequire } from 'node:module';
import type { Redis } from 'ioredis';

/** The `redlock` package, version 4, as far as the tests use it. Its own types do not fit today's clients. */
interface PackageLock {
  readonly value: string;
  extend(ttl: number): Promise<PackageLock>;
  unlock(): Promise<void>;
}

export interface PackageRedlock {
  lock(resource: string, ttl: number): Promise<PackageLock>;
  on(event: 'clientError', listener: (error: unknown) => void): unknown;
}

export interface PackageOptions {
  /** How often it tries again, and after how many ms. Default: never. */
  readonly retryCount?: number;
  readonly retryDelay?: number;
}

const load = createRequire(import.meta.url);

export function packageRedlock(clients: readonly Redis[], options: PackageOptions = {}): PackageRedlock {
  const { retryCount = 0, retryDelay = 20 } = options;
  const Redlock = load('redlock') as new (clients: readonly Redis[], options: object) => PackageRedlock;
  const settings = { retryCount, retryDelay, retryJitter: 10 };
  const redlock = new Redlock(clients, settings);
  redlock.on('clientError', () => undefined);
  return redlock;
}
