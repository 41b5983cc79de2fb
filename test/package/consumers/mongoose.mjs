// One instance of an application that has Mongoose and no other store. It prints its URL and the outcome of each tick.
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Body, Controller, Module, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { InjectModel, MongooseModule } from '@nestjs/mongoose';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import mongoose from 'mongoose';
import { LockModule, LockService, OnOneInstance } from 'nestjs-distributed-lock';
import { IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { mongodbRecords, mongodbStore } from 'nestjs-distributed-lock/mongodb';
import { decorate } from './decorate.mjs';

class Reports {
  constructor(events) {
    this.events = events;
  }

  async send() {
    await this.events.create({ kind: 'report' });
  }
}
InjectModel('Event')(Reports, undefined, 0);
decorate(Reports, 'send', Cron('* * * * * *'), OnOneInstance('report'));

class Payments {
  constructor(events) {
    this.events = events;
  }

  async callback(notice) {
    await sleep(200);
    const { id } = await this.events.create({ kind: `shipment of ${notice.id}` });
    return { shipment: id };
  }
}
InjectModel('Event')(Payments, undefined, 0);
Body()(Payments.prototype, 'callback', 0);
decorate(Payments, 'callback', Post('callback'), Idempotent('payment:<notice.id>', { webhook: true }));
Controller()(Payments);

const url = process.env.MONGODB_URI;
class AppModule {}
Module({
  imports: [
    MongooseModule.forRoot(url),
    MongooseModule.forFeature([{ name: 'Event', schema: new mongoose.Schema({ kind: String }) }]),
    ScheduleModule.forRoot(),
    LockModule.forRoot({ store: mongodbStore({ url }) }),
    IdempotencyModule.forRoot({ records: mongodbRecords({ url }) }),
  ],
  controllers: [Payments],
  providers: [Reports],
})(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'], abortOnError: false });
const locks = app.get(LockService);
locks.on('jobStarted', ({ scheduledAt }) => console.log(`ran ${scheduledAt}`));
locks.on('jobSkipped', ({ scheduledAt, reason }) => console.log(`${reason} ${scheduledAt}`));
await app.listen(0, '127.0.0.1');
console.log(await app.getUrl());

// `cron` 3 stops a job for good if a tick passes while it computes its timeout. This has no effect on a running job.
const restart = setInterval(
  () =>
    app
      .get(SchedulerRegistry)
      .getCronJobs()
      .forEach((job) => job.start()),
  50,
);
// The process has to exit by itself, which it does only if the stores have closed their clients.
process.stdin.resume().on('end', () => {
  clearInterval(restart);
  void app.close();
});
