// What the examples of the documentation take for granted: names that their reader has, or that another example has
// imported.
import type { EntityManager } from '@mikro-orm/postgresql';
import type { TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import type { MessageEvent } from '@nestjs/common';
import type { LockService } from 'nestjs-distributed-lock';
import type { Observable } from 'rxjs';
import type { DataSource } from 'typeorm';

export {
  Body,
  Catch,
  ConflictException,
  Controller,
  Get,
  Injectable,
  Module,
  NotFoundException,
  Param,
  ParseIntPipe,
  ParseUUIDPipe,
  Post,
  Res,
  UseGuards,
  type ArgumentsHost,
  type ExceptionFilter,
  type MessageEvent,
} from '@nestjs/common';
export { expect } from '@jest/globals';
export { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
export { Args, Int, Mutation } from '@nestjs/graphql';
export { EventPattern, Payload, RpcException } from '@nestjs/microservices';
export { Cron } from '@nestjs/schedule';
export { MessageBody, SubscribeMessage } from '@nestjs/websockets';
export { Redis } from 'ioredis';
export type { Observable } from 'rxjs';
export { DataSource } from 'typeorm';

export {
  DistributedLock,
  isLockError,
  LockContendedError,
  LockInterceptor,
  lockKey,
  LockKey,
  LockModule,
  LockService,
  LeaderElection,
  OnOneInstance,
  WithoutOverlapping,
  type Lock,
} from 'nestjs-distributed-lock';
export { etcdStore } from 'nestjs-distributed-lock/etcd';
export { memoryStore } from 'nestjs-distributed-lock/memory';
export { mysqlStore } from 'nestjs-distributed-lock/mysql';
export { postgresStore } from 'nestjs-distributed-lock/postgres';
export { redisStore } from 'nestjs-distributed-lock/redis';
export { lockInTransaction } from 'nestjs-distributed-lock/transaction';
export { zookeeperStore } from 'nestjs-distributed-lock/zookeeper';

/** A pool of pg, as far as examples use it. */
export interface Queryable {
  query(sql: string, values?: unknown): Promise<{ readonly rowCount: number | null }>;
}

/** What `this` has in an example. */
export declare class Surroundings {
  readonly locks: LockService;
  readonly db: Queryable;
  readonly database: Queryable;
  readonly dataSource: DataSource;
  readonly em: EntityManager;
  readonly txHost: TransactionHost<TransactionalAdapterTypeOrm>;
  readonly feed: Observable<MessageEvent>;
  readonly shop: Shop;
  readonly payments: { send(pattern: string, data: object): Observable<unknown> };
  readonly queue: { add(name: string, data: object): Promise<unknown> };
  importFiles(signal: AbortSignal): Promise<void>;
  book(): Promise<void>;
  transfer(...accounts: unknown[]): Promise<void>;
  report(...about: unknown[]): Promise<unknown>;
  computeTotal(signal: AbortSignal): Promise<number>;
  work(tick: number): Promise<void>;
}

export declare class ConfigModule {}
export declare class ConfigService {
  get(name: string): string | undefined;
  getOrThrow(name: string): string;
}
export declare function Transactional(): MethodDecorator;
export declare class TransactionInterceptor {}
export declare class SignatureGuard {}

export declare class OrderService {
  pay(orderId: string): Promise<void>;
}
export declare class Shop {
  charge(orderId: string): Promise<void>;
}
export interface OrderDto {
  readonly id: number;
  readonly sku: string;
}
export declare class Order {}
export declare class Account {
  readonly id: number;
  balance: number;
}
