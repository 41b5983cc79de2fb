// An application with every library that the package knows. It reports the members of their objects and classes.
import 'reflect-metadata';
import { Controller, Module, type INestApplicationContext } from '@nestjs/common';
import { CqrsModule } from '@nestjs/cqrs';
import { ModulesContainer, NestFactory } from '@nestjs/core';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { EventPattern } from '@nestjs/microservices';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { ClsPluginTransactional } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { MongoClient } from 'mongodb';
import mongoose from 'mongoose';
import { ClsModule } from 'nestjs-cls';
import { hasSubscribers } from 'node:diagnostics_channel';
import { createRequire } from 'node:module';
import { types } from 'node:util';
import { IdempotencyModule } from '../../../lib/idempotency/index.js';
import { LockModule, OnOneInstance, type LockModuleOptions } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { LIBRARIES, type Address } from '../../support/orms/libraries.mjs';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly address: Address;
  readonly locks?: Partial<LockModuleOptions>;
  readonly records?: { readonly instrument?: boolean; readonly drainOnSigterm?: boolean };
}

/** By `<owner> <member>`, where the owner is the name that the documentation uses. */
export type Members = Record<string, string>;

const { address, locks, records } = JSON.parse(process.argv[2]!) as Config;

const CHANNELS = {
  'postgres.js postgres:transaction': 'tracing:postgres:transaction:asyncStart',
  'servers net.server.listen': 'tracing:net.server.listen:asyncEnd',
  'servers http.server.request.start': 'http.server.request.start',
  'servers http.server.response.finish': 'http.server.response.finish',
};

const databases: Record<string, unknown> = {
  Mongoose: mongoose.createConnection(),
  MongoClient: new MongoClient('mongodb://127.0.0.1:1'),
};
for (const name of ['TypeORM', 'Prisma', 'Drizzle', 'Knex', 'Kysely', 'MikroORM', 'Sequelize with a searchPath'])
  databases[name.split(' ')[0]!] = (await LIBRARIES.postgres[name]!(address)).db;

@Controller()
class Orders {
  @EventPattern('paid')
  onPaid(): void {}
}

class Reports {
  @Cron('0 0 1 1 *', { timeZone: 'UTC' })
  @OnOneInstance('reports')
  async send(): Promise<void> {}
}

@Module({
  providers: Object.entries(databases).map(([provide, useValue]) => ({ provide, useValue })),
  exports: Object.keys(databases),
})
class DatabaseModule {}

const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'TypeORM' });

@Module({
  imports: [
    DatabaseModule,
    EventEmitterModule.forRoot(),
    CqrsModule.forRoot(),
    ScheduleModule.forRoot(),
    ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ imports: [DatabaseModule], adapter })] }),
    ...(locks ? [LockModule.forRoot({ store: memoryStore({ singleProcess: true }), ...locks })] : []),
    ...(records ? [IdempotencyModule.forRoot({ records: memoryRecords({ singleProcess: true }), ...records })] : []),
  ],
  controllers: [Orders],
  providers: locks ? [Reports] : [],
})
class AppModule {}

/** The classes that each loaded CommonJS package exports from any of its files. */
function loadedClasses(): [string, unknown][] {
  return Object.entries(createRequire(import.meta.url).cache).flatMap(([file, module]) => {
    const name = /.*node_modules[\\/]((?:@[^\\/]+[\\/])?[^\\/]+)/.exec(file)?.[1] ?? file;
    const exported = [module?.exports, ...valuesOf(module?.exports)];
    return exported.flatMap((each): [string, unknown][] =>
      typeof each === 'function' ? [[name, each.prototype]] : [],
    );
  });
}

const valuesOf = (object: unknown): unknown[] =>
  Object.values(Object.getOwnPropertyDescriptors(Object(object))).map(({ value }) => value);

/** Leaves out plain objects, anonymous classes, and the proxies of nestjs-cls, which throw outside a request. */
function providers(app: INestApplicationContext): [string, unknown][] {
  const wrappers = [...app.get(ModulesContainer).values()].flatMap((module) => [...module.providers.values()]);
  return [...new Set(wrappers.map(({ instance }) => instance as { readonly subject$?: unknown }))]
    .filter((instance) => !types.isProxy(instance) && !Object.values(databases).includes(instance))
    .filter((instance) => !['', 'Object'].includes(instance?.constructor?.name ?? ''))
    .flatMap((instance) =>
      [instance, Object.getPrototypeOf(instance), instance.subject$].map((each): [string, unknown] => [
        instance.constructor.name,
        each,
      ]),
    );
}

function membersOf(app: INestApplicationContext): Members {
  const member = (name: string, key: string): unknown => Reflect.get(databases[name] as object, key);
  const resultOf = (name: string, method: string, ...args: unknown[]): [string, unknown] => [
    name,
    Reflect.apply(member(name, method) as () => unknown, databases[name], args),
  ];
  const objects: [string, unknown][] = [
    ...Object.entries(databases),
    // Its Proxy does not list them.
    ['Prisma', { $transaction: member('Prisma', '$transaction') }],
    ['TypeORM', member('TypeORM', 'manager')],
    resultOf('TypeORM', 'createQueryRunner'),
    resultOf('MikroORM', 'getConnection'),
    resultOf('Kysely', 'withSchema', 'other'),
    resultOf('MongoClient', 'startSession'),
    ...providers(app),
    ...loadedClasses(),
  ];
  const members: Members = { 'controllers @EventPattern': String(Orders.prototype.onPaid) };
  for (const [owner, object] of objects) {
    for (const [name, { value, get }] of Object.entries(Object.getOwnPropertyDescriptors(Object(object)))) {
      const method: unknown = get ?? value;
      if (typeof method !== 'function') continue;
      const text = types.isProxy(method) ? 'a proxy' : Function.prototype.toString.call(method);
      members[`${owner} ${name}`] = `${members[`${owner} ${name}`] ?? ''}${text}`;
    }
  }
  for (const event of process.eventNames()) members[`process ${String(event)}`] = String(process.listenerCount(event));
  for (const [name, channel] of Object.entries(CHANNELS)) members[name] = String(hasSubscribers(channel));
  return members;
}

const commands = {
  /** Returns the members while the application runs, and after its end. */
  async probe(): Promise<Record<'running' | 'closed', Members>> {
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    const running = membersOf(app);
    await app.close();
    return { running, closed: membersOf(app) };
  },
};

export type Commands = typeof commands;

answerCalls(commands);
