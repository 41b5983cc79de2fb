import 'reflect-metadata';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import { redisStore } from 'nestjs-distributed-lock/redis';
import { tsImport } from 'tsx/esm/api';

const { RedisServer } = await tsImport('../../servers/redis/redis-server.ts', import.meta.url);

/** Starts a separate application, which stands for another process, and returns its `LockService`. */
export async function locksOn(url) {
  class AppModule {}
  Module({ imports: [LockModule.forRoot({ store: redisStore({ url, waitReplicas: false }), handOff: { max: 0 } })] })(
    AppModule,
  );
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  return { locks: app.get(LockService), close: () => app.close() };
}

/** Records the maximum number of concurrent callers. */
export class CriticalSection {
  #inside = 0;
  max = 0;

  async work(ms) {
    this.#inside += 1;
    this.max = Math.max(this.max, this.#inside);
    await sleep(ms);
    this.#inside -= 1;
  }
}

/** Runs an exported function of `file` in a child process, and waits for it to exit. */
export async function inProcess(file, name, ...args) {
  const code = `import(process.argv[1]).then((file) => file[process.argv[2]](...process.argv.slice(3)))`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', code, file, name, ...args], { stdio: 'inherit' });
  await once(child, 'exit');
}

/** Starts a redis-server without persistence. */
export async function startRedis() {
  const server = await RedisServer.start();
  const client = new Redis(server.url, { maxRetriesPerRequest: null });
  client.on('error', () => undefined);
  await client.ping();
  return {
    url: server.url,
    client,
    kill: () => server.kill(),
    async stop() {
      client.disconnect();
      await server.stop();
    },
  };
}

export { sleep };
