import { afterAll, expect, test } from '@jest/globals';
import { Redis } from 'ioredis';
import { readFileSync } from 'node:fs';
import { storeConformance } from '../../../lib/testing/index.js';
import { KeyValueStore, type KeyValue } from '../../support/fakes/key-value-store.js';
import { RedisBackend } from '../../support/stores/redis/redis-backend.js';
import { REFUSED, REFUSED_TIMEOUT_MS } from '../../support/stores/refused.js';

const backend = await RedisBackend.start();
afterAll(() => backend.stop());

/** Redis, restricted to the operations of a plain key-value database. */
class PlainRedis implements KeyValue {
  readonly #client: Redis;
  #trouble: Error | undefined;

  constructor(url: string, timeout: number) {
    this.#client = new Redis(url, {
      lazyConnect: true,
      commandTimeout: timeout,
      connectTimeout: timeout,
      keyPrefix: 'key-value:',
      retryStrategy: () => 50,
    });
    this.#client.on('error', (error) => (this.#trouble = error));
  }

  async connect(): Promise<void> {
    await this.#ask(() => this.#client.ping());
  }

  async get(key: string): Promise<string | undefined> {
    return (await this.#ask(() => this.#client.get(key))) ?? undefined;
  }

  async compareAndSwap(key: string, expected: string | undefined, next: string | undefined, ttl: number) {
    const script = `
      if (redis.call('GET', KEYS[1]) or '') ~= ARGV[1] then return 0 end
      if ARGV[2] == '' then redis.call('DEL', KEYS[1]) else redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3]) end
      return 1`;
    return (await this.#ask(() => this.#client.eval(script, 1, key, expected ?? '', next ?? '', Math.ceil(ttl)))) === 1;
  }

  close(): Promise<void> {
    this.#client.disconnect();
    return Promise.resolve();
  }

  /** A command that has timed out does not say why there was no connection. */
  #ask<T>(command: () => Promise<T>): Promise<T> {
    return command().catch((error: unknown) => {
      throw new Error((error as Error).message, { cause: this.#trouble });
    });
  }
}

const create = (url: string, timeout = REFUSED_TIMEOUT_MS) => new KeyValueStore(new PlainRedis(url, timeout));

storeConformance('a store for a key-value database', {
  createStore: (timeout) => create(backend.url, timeout),
  guarantees: create(backend.url).guarantees,
  lists: false,
  transfers: false,
  clientSettings: 'not applicable: the client is its own',
  createRefused: () => create(`redis://127.0.0.1:${REFUSED.port}`),
  hooks: backend.hooks(),
});

test("the store contract page shows this store's code", () => {
  const source = readFileSync('test/support/fakes/key-value-store.ts', 'utf8');
  expect(readFileSync('docs/reference/contract.md', 'utf8')).toContain(`\`\`\`ts\n${source}\`\`\``);
});
