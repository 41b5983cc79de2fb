// Instances of an application with jobs, which share an in-memory store. For use in virtual time.
import { afterEach, beforeEach, jest } from '@jest/globals';
import { applyDecorators, Inject, Injectable, type Provider } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, LockService, type LockModuleOptions, type LockStore } from '../../lib/index.js';
import { testLocks } from '../../lib/testing/index.js';
import { silent } from './fakes/silent-logger.js';
import { elapse } from './time.js';

export const MINUTE = 60_000;
export const START = Date.UTC(2030, 0, 1);

/** Returns the time at a minute after {@link START}. */
export const minute = (count: number): number => START + count * MINUTE;
export const advanceTo = (time: number) => elapse(time - Date.now());

interface InstanceOptions extends LockModuleOptions {
  /** Default: a server, which listens for HTTP requests. */
  readonly kind?: 'server' | 'worker';
  readonly scheduler?: Parameters<typeof ScheduleModule.forRoot>[0];
}

export function useFleet() {
  const apps: TestingModule[] = [];
  const fleet = {
    locks: testLocks(),
    /** The lines that were logged as warnings or errors. */
    log: [] as string[],

    async start(name: string, providers: Provider[], { kind, scheduler, ...options }: InstanceOptions = {}) {
      const lockModule = LockModule.forRoot({
        ...fleet.locks.options,
        instance: name,
        shutdownTimeout: '5s',
        ...options,
      });
      const log = (line: unknown) => fleet.log.push(String(line));
      const app = await Test.createTestingModule({
        imports: [ScheduleModule.forRoot(scheduler), lockModule],
        providers,
      })
        .setLogger({ ...silent, warn: log, error: log })
        .compile();
      apps.push(app);
      await app.init();
      const adapter = { getHttpServer: () => ({ listening: true }) };
      if (kind !== 'worker') app.get(HttpAdapterHost).httpAdapter = adapter as never;
      return app;
    },

    /** Returns the shared store with some members replaced. */
    storeWith(overrides: Partial<LockStore>): LockStore {
      return new Proxy(fleet.locks.options.store, {
        get(store, name) {
          const member: unknown = Reflect.get(name in overrides ? overrides : store, name);
          return typeof member === 'function' ? member.bind(store) : member;
        },
      });
    },
  };

  beforeEach(() => {
    jest.setSystemTime(START + 1_000);
    fleet.locks = testLocks({ guarantees: { reach: 'network' } });
    fleet.log = [];
  });
  afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));
  return fleet;
}

/** Returns a provider whose method `run` has the decorators, outermost first. */
export function jobOf(work: (locks: LockService) => unknown, ...decorators: MethodDecorator[]) {
  @Injectable()
  class Report {
    @Inject(LockService) readonly locks!: LockService;

    @applyDecorators(...decorators.reverse())
    async run(): Promise<unknown> {
      return work(this.locks);
    }
  }
  return Report;
}
