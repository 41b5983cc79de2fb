// What the documentation's examples use of packages that the tests do not have, or that have no types.
// test/support/workers/migrating.process.ts runs them against the real ones.
declare module '@nestjs/idempotency' {
  type StoredPayload = { status: number; body: unknown } | { sealed: string };
  type AcquireResult =
    | { state: 'acquired' }
    | { state: 'in-flight'; fingerprint: string }
    | { state: 'completed'; fingerprint: string; response: StoredPayload };

  export interface IdempotencyStore {
    acquire(key: string, owner: string, fingerprint: string, lockTtl: number): Promise<AcquireResult>;
    complete(key: string, owner: string, response: StoredPayload, ttl: number): Promise<boolean>;
    release(key: string, owner: string): Promise<boolean>;
    extend(key: string, owner: string, lockTtl: number): Promise<boolean>;
  }
  export class IdempotencyStorage {
    registerSource(source: IdempotencyStore): void;
  }
}

declare module 'redlock' {
  export default class Redlock {
    readonly clients: Set<object>;
    constructor(clients: readonly object[]);
    acquire(keys: string[], ttl: number): Promise<{ release(): Promise<unknown> }>;
  }
}

declare module '@anchan828/nest-redlock' {
  export class RedlockService {
    readonly clients: Set<object>;
  }
  export function Redlock(key: (self: unknown, ...args: never[]) => string, duration?: number): MethodDecorator;
}

declare module 'murlock' {
  export function MurLock(releaseTime: number, ...keyParams: string[]): MethodDecorator;
}

declare module 'ioredis-mock' {
  const RedisMock: { new (): object; readonly Cluster: new (nodes: readonly string[]) => object };
  export default RedisMock;
}

declare module 'istanbul-lib-instrument' {
  export function createInstrumenter(): { instrumentSync(source: string, file: string): string };
}

// The reader's own file, which exports the NodeSDK of OpenTelemetry.
declare module '*/telemetry.js' {
  export const sdk: { shutdown(): Promise<void> };
}
