import 'reflect-metadata';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis } from 'ioredis';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import { redisStore } from 'nestjs-distributed-lock/redis';
import { binary } from '../../servers/binaries.mjs';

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
  const probe = createServer().listen(0, '127.0.0.1');
  await once(probe, 'listening');
  const { port } = probe.address();
  await new Promise((resolve) => probe.close(resolve));
  const server = spawn(
    binary('redis-server'),
    ['--port', port, '--save', '', '--appendonly', 'no', '--bind', '127.0.0.1'],
    {
      stdio: 'ignore',
    },
  );
  const url = `redis://127.0.0.1:${port}`;
  const client = new Redis(url, { maxRetriesPerRequest: null });
  client.on('error', () => undefined);
  await client.ping();
  const ended = once(server, 'exit');
  const kill = async () => {
    server.kill('SIGKILL');
    await ended;
  };
  return {
    url,
    client,
    kill,
    async stop() {
      client.disconnect();
      await kill();
    },
  };
}

export { sleep };
