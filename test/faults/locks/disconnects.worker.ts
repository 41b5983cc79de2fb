// An HTTP service whose handlers lock. Reports what is left after its clients have gone.
import 'reflect-metadata';
import { Controller, Get, Module, Param, ParseIntPipe, Req } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { NextFunction, Request, Response } from 'express';
import type { Server } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';
import { setImmediate as endOfTurn, setTimeout as sleep } from 'node:timers/promises';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { DistributedLock, LockModule, LockService } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly redis: string;
  readonly keys: readonly string[];
}

/** What an instance still has after its last request. */
export interface Report {
  readonly queues: number;
  /** Keys that have a holder or a waiter. */
  readonly taken: readonly string[];
  readonly bodies: { readonly begun: number; readonly ended: number };
  /**
   * Clients that disconnected: while waiting for the lock, during the handler, and while their key was held here, but
   * whose handler ran nevertheless.
   */
  readonly gone: { readonly waiting: number; readonly inBody: number; readonly before: number };
  /** Responses that were not garbage collected, and so retain their requests, scopes and listeners. */
  readonly answersAlive: number;
  /** Sockets and timers that keep the process alive. */
  readonly resources: Readonly<Record<string, number>>;
  /** The largest number of listeners for one event of an open client connection. */
  readonly listeners: number;
  readonly warnings: readonly string[];
  /** Bytes, after a garbage collection. */
  readonly heap: number;
}

export type Commands = typeof commands;

const WAIT_MS = 300;

const config = JSON.parse(process.argv[2]!) as Config;
const warnings: string[] = [];
process.on('warning', (warning) => warnings.push(warning.message));

const bodies = { begun: 0, ended: 0 };
const gone = { waiting: 0, inBody: 0, before: 0 };
const begun = new WeakSet<Request>();
/** Requests whose client left while another request of this process held their key. */
const leftTheQueue = new WeakSet<Request>();
const running = new Set<string>();
let answersAlive = 0;
const collected = new FinalizationRegistry(() => (answersAlive -= 1));

@Controller()
class Items {
  @Get('items/:id/:time')
  @DistributedLock('item:<id>', { wait: WAIT_MS, abortOnDisconnect: true })
  async take(
    @Param('id') id: string,
    @Param('time', ParseIntPipe) time: number,
    @Req() request: Request,
  ): Promise<string> {
    bodies.begun += 1;
    begun.add(request);
    if (leftTheQueue.has(request)) gone.before += 1;
    running.add(id);
    await sleep(time);
    running.delete(id);
    bodies.ended += 1;
    return id;
  }
}

@Module({
  imports: [LockModule.forRoot({ store: redisStore({ url: config.redis }) })],
  controllers: [Items],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
app.use((request: Request, response: Response, next: NextFunction) => {
  answersAlive += 1;
  collected.register(response, undefined);
  response.once('close', () => {
    if (response.writableFinished) return;
    gone[begun.has(request) ? 'inBody' : 'waiting'] += 1;
    if (running.has(request.path.split('/')[2]!)) leftTheQueue.add(request);
  });
  next();
});
await app.listen(0, '127.0.0.1');
const server = app.getHttpServer() as Server;
const connections = new Set<Socket>();
server.on('connection', (socket) => {
  connections.add(socket);
  socket.once('close', () => connections.delete(socket));
});

const engine = app.get(LockRuntime).engine;
const locks = app.get(LockService);

async function collectGarbage(): Promise<void> {
  for (let round = 0; round < 3; round += 1) {
    globalThis.gc?.();
    // Finalizers run in a turn of their own.
    await sleep(10);
  }
}

function count(names: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
  return counts;
}

async function report(): Promise<Report> {
  await collectGarbage();
  const inspected = await Promise.all(config.keys.map((key) => locks.inspect(key)));
  // Each inspect() leaves a callback for the end of its turn of the event loop: it has run then.
  await endOfTurn();
  return {
    queues: engine.queues.all().length,
    taken: inspected.flatMap((found) => found?.key ?? []),
    bodies,
    gone,
    answersAlive,
    resources: count(process.getActiveResourcesInfo()),
    listeners: Math.max(
      0,
      ...[...connections].flatMap((socket) => socket.eventNames().map((event) => socket.listenerCount(event))),
    ),
    warnings,
    heap: process.memoryUsage().heapUsed,
  };
}

const commands = {
  port: async () => (server.address() as AddressInfo).port,
  report,
  async stop() {
    server.closeAllConnections();
    await app.close();
  },
};
answerCalls(commands);
