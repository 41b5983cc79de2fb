import { describe, expect, it, jest } from '@jest/globals';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { Controller, Get, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { EventPattern, MessagePattern, Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { firstValueFrom, from, lastValueFrom, NEVER, of, race, switchMap, timeout } from 'rxjs';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { ErrorLog } from '../../support/nest/application.js';
import { http1Platforms, listen, watchDisconnects, type Platform } from '../../support/nest/platforms.js';
import { clientOf } from '../../support/nest/rpc-client.js';
import { elapse, Gate, nextTurn, until } from '../../support/time.js';

const cleanUps = useCleanUps();
/** Delays the store's reply to an acquisition. */
let reply: Gate;
let runs: number;

/** Times out as soon as the call waits for the store. */
const TIMEOUT: NestInterceptor = {
  intercept: (_, next) => race(next.handle(), from(reply.reached).pipe(switchMap(() => NEVER.pipe(timeout(1))))),
};
/** Hides an unsubscription from the handler. */
const AWAITING: NestInterceptor = { intercept: async (_, next) => of(await lastValueFrom(next.handle())) };

@Controller()
class Orders {
  @Get('plain')
  @Idempotent('plain')
  async plain(): Promise<number> {
    return (runs += 1);
  }

  @Get('limited')
  @UseInterceptors(TIMEOUT)
  @Idempotent('limited')
  async limited(): Promise<number> {
    return (runs += 1);
  }

  @MessagePattern('message')
  @UseInterceptors(TIMEOUT)
  @Idempotent('message', { scope: 'global' })
  async message(): Promise<number> {
    return (runs += 1);
  }

  @EventPattern('event')
  @UseInterceptors(TIMEOUT)
  @Idempotent(() => 'event', { name: 'event' })
  async event(_payload: object): Promise<number> {
    return (runs += 1);
  }
}

@Resolver()
class Totals {
  @Query(() => Number)
  @UseInterceptors(TIMEOUT)
  @Idempotent('total')
  async total(): Promise<number> {
    return (runs += 1);
  }
}

async function compile({ hasGraphql = false, failure = undefined as Error | undefined } = {}) {
  [reply, runs] = [new Gate(), 0];
  const records = memoryRecords();
  const grant = records.acquire.bind(records);
  const acquire = jest.spyOn(records, 'acquire').mockImplementation(async (...args) => {
    const found = await grant(...args);
    await reply.pass();
    if (failure) throw failure;
    return found;
  });
  const graphql = () => GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, autoSchemaFile: true });
  const log = new ErrorLog();
  const module = await Test.createTestingModule({
    imports: [IdempotencyModule.forRoot({ scope: () => 'user', records }), ...(hasGraphql ? [graphql()] : [])],
    controllers: [Orders],
    providers: hasGraphql ? [Totals] : [],
  })
    .setLogger(log)
    .compile();
  const [idempotency, release] = [module.get(IdempotencyService), jest.spyOn(records, 'release')];
  const events = watchEvents(idempotency);
  const isDropped = () => acquire.mock.calls[0]![4]!.aborted;
  async function expectCancellation(): Promise<void> {
    await until(() => events.length > 0, 5_000);
    expect([events, isDropped()]).toEqual([['cancelled'], true]);
    reply.open();
    await until(() => release.mock.calls.length > 0);
    expect(runs).toBe(0);
  }
  async function expectRun(): Promise<void> {
    expect(isDropped()).toBe(false);
    reply.open();
    await until(() => events.length > 0);
    expect([events, runs]).toEqual([['executed'], 1]);
  }
  async function serve(platform: Platform = http1Platforms[0]![1], ...interceptors: NestInterceptor[]) {
    const app = module.createNestApplication(platform.adapter(), { logger: log, forceCloseConnections: true });
    cleanUps.push(() => (reply.open(), app.close()));
    const url = await listen(app.useGlobalInterceptors(...interceptors));
    return { app, url, open: (path: string) => platform.open(url, path) };
  }
  return { module, records, idempotency, release, log, serve, expectCancellation, expectRun };
}

describe.each(http1Platforms)('a request to %s that waits for the record store', (_, platform) => {
  it.each([
    ['its own timeout', 'limited', []],
    ['a global timeout', 'plain', [TIMEOUT]],
    ['a global timeout around an interceptor that awaits it', 'plain', [TIMEOUT, AWAITING]],
  ])('is dropped at %s', async (_, path, interceptors) => {
    const { serve, expectCancellation } = await compile();
    await (await serve(platform, ...interceptors)).open(path).answer;
    await expectCancellation();
  });

  it('still runs if its client only disconnects', async () => {
    const { serve, expectRun } = await compile();
    const { app, open } = await serve(platform);
    const disconnected = watchDisconnects(app);
    const exchange = open('plain');
    await reply.reached;
    exchange.leave();
    await disconnected();
    await expectRun();
  });
});

it('drops the call of a resolver at its timeout', async () => {
  const { serve, expectCancellation } = await compile({ hasGraphql: true });
  const { url } = await serve();
  const headers = { 'content-type': 'application/json', connection: 'close' };
  await (await fetch(`${url}/graphql`, { method: 'POST', headers, body: '{"query":"{ total }"}' })).text();
  await expectCancellation();
});

describe('a microservice', () => {
  async function start() {
    const compiled = await compile();
    const transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    const app = compiled.module.createNestMicroservice({ ...transport, logger: compiled.log });
    await app.listen();
    const client = clientOf(transport);
    cleanUps.push(
      () => (reply.open(), app.close()),
      () => client.close(),
    );
    return { ...compiled, client };
  }

  it('drops a message at its timeout', async () => {
    const { client, expectCancellation } = await start();
    await expect(firstValueFrom(client.send('message', {}))).rejects.toMatchObject({ status: 'error' });
    await expectCancellation();
  });

  it('still runs an event, whose sender does not learn of the timeout', async () => {
    const { client, log, expectRun } = await start();
    await firstValueFrom(client.emit('event', {}));
    await until(() => log.errors.length > 0);
    await expectRun();
  });
});

it('logs an outage that shows only after the timeout', async () => {
  const { serve, log } = await compile({ failure: new Error('no reply') });
  await (await serve()).open('limited').answer;
  reply.open();
  await nextTurn();
  expect(log.warnings).toContainEqual(expect.stringMatching(/"limited" .* record store \(memory\) .*: no reply$/));
});

describe('a shutdown', () => {
  async function closeAfterCancellation(failure?: Error) {
    const compiled = await compile({ failure });
    await compiled.module.init();
    const caller = new AbortController();
    const call = compiled.idempotency.run('k', { signal: caller.signal }, () => 1);
    await reply.reached;
    caller.abort(new Error('gone'));
    await expect(call).rejects.toThrow('gone');
    return { ...compiled, close: jest.spyOn(compiled.records, 'close'), closed: compiled.module.close() };
  }

  it.each([
    ['is granted', undefined],
    ['has no reply', new Error('no reply')],
  ])('releases the lease of a cancelled call whose request %s', async (_, failure) => {
    const { release, close, closed } = await closeAfterCancellation(failure);
    await Promise.race([closed, elapse(200)]);
    reply.open();
    await closed;
    expect(release.mock.invocationCallOrder[0]).toBeLessThan(close.mock.invocationCallOrder[0]!);
    expect(await release.mock.results[0]!.value).toBe(true);
  });

  it('ends although such a request hangs', async () => {
    const { close, closed } = await closeAfterCancellation();
    await closed;
    expect(close).toHaveBeenCalled();
  });
});
