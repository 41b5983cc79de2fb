// An application whose route and order queue take no lock, beside locked work. It prints what it does, one line each.
import 'reflect-metadata';
import { writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { BullModule, OnWorkerEvent, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Inject, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { Queue } from 'bullmq';
import { Redis } from 'ioredis';
import { DistributedLock, LockModule } from 'nestjs-distributed-lock';
import { redisStore } from 'nestjs-distributed-lock/redis';
import { decorate } from './decorate.mjs';

const { url, port, prefix, isLocked, hasFurtherJob } = JSON.parse(process.argv[2]);
const { hostname: host, port: redisPort } = new URL(url);
const connection = { host, port: Number(redisPort) };

/** Locked work lasts for this many orders, not for a time, so that a wait for it has the same effect on any machine. */
const ORDERS_DURING_WORK = 30;
const MAX_WORK_MS = 20_000;
const WORK_AFTER_SERVER_MS = 1_000;

// Synchronous, because Nest ends the process with the signal.
const say = (...words) => writeSync(1, `${words.join(' ')}\n`);
/** The orders since the signal. */
const served = { requests: 0, jobs: 0 };
/** The requests since the providers were destroyed, by whether BullMQ was closing a worker. */
const late = { whileClosing: 0, otherwise: 0 };
let closingWorkers = 0;
let isStopping = false;
let isDestroyed = false;
process.once('SIGTERM', () => (isStopping = true));

async function until(condition) {
  const timeout = AbortSignal.timeout(MAX_WORK_MS);
  while (!condition() && !timeout.aborted) await sleep(5);
}

/** Works until the shutdown has kept the server open for some late requests, or else until after it has closed. */
async function outlastHooks(lateRequests) {
  const server = app.getHttpServer();
  await until(() => !server.listening || lateRequests() >= ORDERS_DURING_WORK);
  if (!server.listening) await sleep(WORK_AFTER_SERVER_MS);
}

class Sold {
  constructor(id) {
    this.id = id;
  }
}

class SoldHandler {
  handle({ id }) {
    say('handled', id);
  }
}
EventsHandler(Sold)(SoldHandler);

class Sales {
  client = new Redis(url);

  async sell(id) {
    this.events.publish(new Sold(id));
    await this.client.incr(`${prefix}:sold`);
  }

  /** BullMQ does not know this call, so only the package could wait for it. */
  async archive() {
    await outlastHooks(() => late.otherwise);
  }

  onModuleDestroy() {
    isDestroyed = true;
    void this.client.quit();
  }
}
if (isLocked) decorate(Sales, 'archive', DistributedLock(`${prefix}:archive`));
Inject(EventBus)(Sales.prototype, 'events');

class Orders {
  async create(id) {
    if (closingWorkers > 0) say('arrived while closing', id);
    if (isDestroyed) late[closingWorkers > 0 ? 'whileClosing' : 'otherwise'] += 1;
    await this.sales.sell(id);
    if (isStopping) served.requests += 1;
  }
}
Param('id')(Orders.prototype, 'create', 0);
decorate(Orders, 'create', Post(':id'));
Controller('orders')(Orders);

class OrderProcessor extends WorkerHost {
  async process({ name }) {
    this.events.publish(new Sold(name));
    if (isStopping) served.jobs += 1;
    await sleep(5);
  }

  onCompleted({ name }) {
    say('completed', name);
    void orders.add(`job-${Number(name.slice('job-'.length)) + 1}`, {});
  }

  async onModuleDestroy() {
    if (hasFurtherJob) await this.worker.pause(true);
  }
}
decorate(OrderProcessor, 'onCompleted', OnWorkerEvent('completed'));
Inject(EventBus)(OrderProcessor.prototype, 'events');
Processor('orders')(OrderProcessor);

class ReportProcessor extends WorkerHost {
  hasFurtherJobStarted = false;

  async process({ name }) {
    await (name === 'first' ? this.first() : this.further());
  }

  /** Runs at the signal. The further job runs at the first hook, which the package delays until this job has ended. */
  async first() {
    if (isLocked) {
      say('ready');
      await until(() => Math.min(served.requests, served.jobs) >= ORDERS_DURING_WORK);
    }
    if (hasFurtherJob) {
      await reports.add('further', {});
      await until(() => this.hasFurtherJobStarted);
    }
    if (!isLocked) {
      say('ready');
      await until(() => isStopping);
    }
    await this.sales.sell('report');
  }

  async further() {
    this.hasFurtherJobStarted = true;
    void this.sales.archive();
    await outlastHooks(() => late.whileClosing + late.otherwise);
  }
}
if (isLocked) decorate(ReportProcessor, 'process', DistributedLock(`${prefix}:report:<0.name>`));
Processor('reports', { concurrency: 2 })(ReportProcessor);

for (const { prototype } of [Orders, ReportProcessor]) Inject(Sales)(prototype, 'sales');

class AppModule {}
Module({
  imports: [
    ...(isLocked ? [LockModule.forRoot({ store: redisStore({ url }), shutdownTimeout: '1m' })] : []),
    CqrsModule.forRoot(),
    BullModule.forRoot({ connection, prefix }),
    BullModule.registerQueue({ name: 'orders' }, { name: 'reports' }),
  ],
  controllers: [Orders],
  providers: [Sales, SoldHandler, OrderProcessor, ReportProcessor],
})(AppModule);

const [orders, reports] = ['orders', 'reports'].map((name) => new Queue(name, { connection, prefix }));
// Otherwise, the workers would also run for as long as a slow client delays the closing of the server.
const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false, forceCloseConnections: true });
await app.enableShutdownHooks().listen(port, '127.0.0.1');
for (const { worker } of [app.get(OrderProcessor), app.get(ReportProcessor)])
  worker.on('closing', () => (closingWorkers += 1)).on('closed', () => (closingWorkers -= 1));
await orders.add('job-0', {});
await reports.add('first', {});
