import { Idempotency } from '@node-idempotency/core';
import { Idempotent, NodeIdempotencyModule } from '@node-idempotency/nestjs';
import { RedisStorageAdapter } from '@node-idempotency/storage-adapter-redis';
import { RETAIN } from './settings.mjs';

const OPTIONS = { cacheTTLMS: RETAIN };

export const nestModule = ({ redisUrl }) =>
  NodeIdempotencyModule.forRootAsync({ storage: { adapter: 'redis', options: { url: redisUrl } }, ...OPTIONS });

export const idempotentDecorator = () => Idempotent(OPTIONS);

/** The package has no decorator for a method, so this calls its core as its interceptor does. */
export default async function ({ redisUrl }) {
  const storage = new RedisStorageAdapter({ url: redisUrl });
  await storage.connect();
  const idempotency = new Idempotency(storage, OPTIONS);
  return {
    async runOnce(key, payload, body) {
      const request = { method: 'POST', path: 'order', headers: { 'idempotency-key': key }, body: payload };
      const replay = await idempotency.onRequest(request);
      if (replay) return replay.body;
      const result = await body();
      await idempotency.onResponse(request, { body: result });
      return result;
    },
    close: () => storage.disconnect(),
  };
}
