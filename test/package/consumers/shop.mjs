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

const { url, port, prefix, isLocked, reports, pausesWorker } = JSON.parse(process.argv[2]);
const { hostname: host, port: redisPort } = new URL(url);
const connection = { host, port: Number(redisPort) };

/** The first report runs until the route and the queue have each served this many orders after the signal. */
const ORDERS_DURING_REPORT = 30;
const MAX_REPORT_MS = 20_000;
const LATER_REPORT_MS = 1_000;

// Synchronous, because Nest ends the process with the signal.
const say = (what, id = '') => writeSync(1, `${what} ${id}\n`);
const served = { requests: 0, jobs: 0 };
let isStopping = false;
process.once('SIGTERM', () => (isStopping = true));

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

  onModuleDestroy() {
    void this.client.quit();
  }
}
Inject(EventBus)(Sales.prototype, 'events');

class Orders {
  async create(id) {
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
    if (pausesWorker) await this.worker.pause(true);
  }
}
decorate(OrderProcessor, 'onCompleted', OnWorkerEvent('completed'));
Inject(EventBus)(OrderProcessor.prototype, 'events');
Processor('orders')(OrderProcessor);

class ReportProcessor extends WorkerHost {
  async process({ name }) {
    say('started', name);
    if (name !== 'report-0') return sleep(LATER_REPORT_MS);
    // Without the package, the shutdown does not let the counts get that far.
    const isFinished = () => (isLocked ? Math.min(served.requests, served.jobs) >= ORDERS_DURING_REPORT : isStopping);
    const timeout = AbortSignal.timeout(MAX_REPORT_MS);
    while (!isFinished() && !timeout.aborted) await sleep(5);
    await this.sales.sell(name);
  }
}
if (isLocked) decorate(ReportProcessor, 'process', DistributedLock(`${prefix}:report`));
Processor('reports')(ReportProcessor);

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

const orders = new Queue('orders', { connection, prefix });
// Otherwise, the workers would also run for as long as a slow client delays the closing of the server.
const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false, forceCloseConnections: true });
await app.enableShutdownHooks().listen(port, '127.0.0.1');
await orders.add('job-0', {});
await new Queue('reports', { connection, prefix }).addBulk(
  Array.from({ length: reports }, (_, index) => ({ name: `report-${index}`, data: {} })),
);
