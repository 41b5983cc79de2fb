import { Injectable, Module, type INestApplication, type ModuleMetadata } from '@nestjs/common';
import { NestFactory, type AbstractHttpAdapter } from '@nestjs/core';
import { Interval } from '@nestjs/schedule';
import type { AddressInfo } from 'node:net';
import {
  DistributedLock,
  LeaderElection,
  LockModule,
  OnOneInstance,
  WithoutOverlapping,
  type Lock,
  type LockService,
  type LockStore,
} from '../../lib/index.js';
import { LockInspectorModule, type LockInspectorOptions } from '../../lib/inspector/index.js';
import { fakeLockService } from '../../lib/testing/index.js';

@Injectable()
@LeaderElection('price-feed')
export class Shop {
  onLeadershipAcquired(_lock: Lock): void {}

  @DistributedLock('order:<orderId>', { wait: 0 })
  async pay(orderId: number): Promise<number> {
    return orderId;
  }

  @DistributedLock(['account:<payer>', 'account:<payee>'], { wait: 0 })
  async transfer(payer: number, payee: number): Promise<number> {
    return payer + payee;
  }

  @Interval(3_600_000)
  @OnOneInstance('nightly-export')
  async exportAll(): Promise<void> {}

  @WithoutOverlapping('settlement')
  async settle(): Promise<void> {}
}

interface Extras extends Pick<ModuleMetadata, 'imports' | 'providers'> {
  /** Stores besides the default one. */
  readonly stores?: Record<string, LockStore>;
  readonly instance?: string;
}

/** An application with an inspector, and other instances of it, which share its locks. */
export class InspectedApp {
  private constructor(
    readonly app: INestApplication,
    readonly url: string,
    private readonly store: LockStore,
  ) {}

  static async start(
    adapter: AbstractHttpAdapter,
    store: LockStore,
    options: LockInspectorOptions = {},
    { imports = [], providers = [], stores = {}, instance = 'shop-1' }: Extras = {},
  ): Promise<InspectedApp> {
    @Module({
      imports: [
        LockModule.forRoot({ stores: { default: store, ...stores }, instance, shutdownTimeout: 0 }),
        LockInspectorModule.forRoot({ ...options, guard: { canActivate: () => true } }),
        ...imports,
      ],
      providers: [Shop, ...providers],
    })
    class AppModule {}
    const app = await NestFactory.create(AppModule, adapter, { logger: false });
    await app.listen(0, '127.0.0.1');
    return new InspectedApp(
      app,
      `http://127.0.0.1:${(app.getHttpServer().address() as AddressInfo).port}/locks`,
      store,
    );
  }

  /** The locks of another instance. */
  instance(name: string): LockService {
    return fakeLockService({ store: this.store, instance: name });
  }

  async stop(): Promise<void> {
    this.app.getHttpServer().closeAllConnections();
    await this.app.close();
  }
}
