// Each kind of application calls the lifecycle hooks from another place, and some call them twice.
import { expect, it } from '@jest/globals';
import { Injectable, type DynamicModule, type INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { LeaderElection } from '../../../lib/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { keysOf, lockModule } from '../../support/nest/application.js';

const cleanUps = useCleanUps();

const options = { logger: silent, abortOnError: false };
const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: 0 } };

@Injectable()
@LeaderElection('feed')
class Feed {
  terms = 0;

  onLeadershipAcquired(): void {
    this.terms += 1;
  }
}

const testingModule = (root: DynamicModule) =>
  Test.createTestingModule({ imports: [root] })
    .setLogger(silent)
    .compile();

const hybrid = (deferInitialization: boolean) => async (root: DynamicModule) => {
  const app = await NestFactory.create(root, options);
  app.connectMicroservice(tcp, { deferInitialization });
  await app.startAllMicroservices();
  return app.init();
};

const APPLICATIONS: Record<string, (root: DynamicModule) => Promise<INestApplicationContext>> = {
  'an HTTP application': async (root) => (await NestFactory.create(root, options)).init(),
  'a standalone application': (root) => NestFactory.createApplicationContext(root, options),
  async 'a microservice'(root) {
    const app = await NestFactory.createMicroservice(root, { ...options, ...tcp });
    await app.listen();
    return app;
  },
  'a hybrid application': hybrid(false),
  'a hybrid application whose microservice runs the hooks too': hybrid(true),
  'a testing module': async (root) => (await testingModule(root)).init(),
  'the application of a testing module': async (root) =>
    (await testingModule(root)).createNestApplication(options).init(),
};

it.each(Object.entries(APPLICATIONS))('%s campaigns once, and is elected', async (_, start) => {
  const app = await start({ module: class AppModule {}, imports: [lockModule()], providers: [Feed] });
  cleanUps.push(() => app.close());
  expect([app.get(Feed).terms, await keysOf(app).waiting('feed')]).toEqual([1, 0]);
});
