// Gives an application work for one key, without the package and with it. A lock may delay that work, but not lose it.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Inject,
  Injectable,
  Param,
  Req,
  UseGuards,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
} from '@nestjs/common';
import { BaseRpcContext, EventPattern, MessagePattern, Payload, Server } from '@nestjs/microservices';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { Test } from '@nestjs/testing';
import { MessageBody, SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { from, lastValueFrom, map, Observable, of, race, timer } from 'rxjs';
import { io } from 'socket.io-client';
import { DataSource, type EntityManager } from 'typeorm';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockService, type LockModuleExtras, type LockModuleOptions } from '../../../lib/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { Gate, nextTurn, until } from '../../support/time.js';
import { ErrorLog, keysOf, lockModule } from '../../support/nest/application.js';
import { listen, platforms, watchDisconnects } from '../../support/nest/platforms.js';

const IDS = ['1', '2', '3', '4', '5'];
const { open } = platforms[0]![1];
const cleanUps = useCleanUps();
let server: PostgresServer;
let database: DataSource;

beforeAll(async () => {
  server = await PostgresServer.start();
  database = await new DataSource({ type: 'postgres', url: server.url }).initialize();
  await database.query('CREATE TABLE edit (id text)');
});
afterAll(async () => {
  await database.destroy();
  await server.stop();
});

const written = async (manager = database.manager): Promise<number> =>
  (await manager.query<unknown[]>('SELECT id FROM edit')).length;

/** A custom transport, which would acknowledge a message after one of these methods. */
class Broker extends Server {
  throughHandleEvent(pattern: string, data: string): Promise<unknown> {
    return this.handleEvent(pattern, { pattern, data }, new BaseRpcContext([]));
  }
  throughHandler(pattern: string, data: string): Promise<unknown> {
    return this.getHandlerByPattern(pattern)!(data);
  }
  listen(callback: () => void): void {
    callback();
  }
  close(): void {}
  on(): void {}
  unwrap(): never {
    throw new Error('the broker has no client');
  }
}

/** Emits the promise of its transaction, which only Nest awaits. */
class Transaction {
  intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return of(
      database.transaction(async (manager) => {
        context.getArgByIndex<{ manager: EntityManager }>(0).manager = manager;
        const result: unknown = await lastValueFrom(next.handle());
        // Gives a lock that is released too early the time to admit the next request.
        await manager.query('SELECT pg_sleep(0.03)');
        return result;
      }),
    );
  }
}

const lock = () => DistributedLock('document') as MethodDecorator;
const idempotent = () => Idempotent('edit:<id>', { shared: true, scope: 'global' }) as MethodDecorator;

/** Starts the application. Without decorators, it contains nothing of the package. */
async function start(decorators: (() => MethodDecorator)[], options?: Partial<LockModuleOptions> & LockModuleExtras) {
  const apply =
    (all: typeof decorators): MethodDecorator =>
    (target, name, descriptor) =>
      Reflect.decorate(
        all.map((create) => create()),
        target,
        name,
        descriptor,
      );
  const Decorated = apply(decorators);
  // `@Idempotent()` refuses streams.
  const Locked = apply(decorators.filter((each) => each === lock));
  const gate = new Gate();
  let accepted = 0;
  const Counted = UseGuards({ canActivate: () => (accepted += 1) > 0 });
  const write = async (id: string): Promise<void> => {
    await gate.pass();
    await database.query('INSERT INTO edit VALUES ($1)', [id]);
  };

  @Injectable()
  class Documents {
    @Locked
    edit(id: string): Observable<void> {
      return from(write(id));
    }
  }

  @WebSocketGateway()
  @Counted
  class Gateway {
    @SubscribeMessage('plain')
    @Decorated
    plain(@MessageBody() id: string): Promise<void> {
      return write(id);
    }

    @SubscribeMessage('guarded')
    @UseGuards({ canActivate: () => gate.pass().then(() => true) })
    @Decorated
    guarded(@MessageBody() id: string): Promise<void> {
      return write(id);
    }

    @SubscribeMessage('intercepted')
    @Decorated
    @UseInterceptors({ intercept: (_, next) => from(gate.pass().then(() => lastValueFrom(next.handle()))) })
    intercepted(@MessageBody() id: string): Promise<void> {
      return write(id);
    }

    @SubscribeMessage('stream')
    @Locked
    stream(@MessageBody() id: string): Observable<void> {
      return from(write(id));
    }

    @SubscribeMessage('undeclared-stream')
    @Locked
    async undeclaredStream(@MessageBody() id: string): Promise<Observable<void>> {
      return from(write(id));
    }
  }

  @Controller()
  @Counted
  class Edits {
    @Inject(Documents) private readonly documents!: Documents;

    @Get('plain/:id')
    @Decorated
    plain(@Param('id') id: string): Promise<void> {
      return write(id);
    }

    @Get('stream/:id')
    @Locked
    stream(@Param('id') id: string): Observable<void> {
      return from(write(id));
    }

    @Get('service-stream/:id')
    serviceStream(@Param('id') id: string): Observable<void> {
      return this.documents.edit(id);
    }

    @Get('background/:id')
    @Locked
    @UseInterceptors({ intercept: (_, next) => race(next.handle(), timer(1).pipe(map(() => 'accepted'))) })
    background(@Param('id') id: string): Promise<void> {
      return write(id);
    }

    @Get('create/:id')
    @Decorated
    @UseInterceptors(Transaction)
    async create(@Param('id') id: string, @Req() { manager }: { manager: EntityManager }): Promise<string> {
      if ((await written(manager)) === 0) await manager.query('INSERT INTO edit VALUES ($1)', [id]);
      return id;
    }

    @EventPattern('event')
    @Decorated
    onEvent(@Payload() id: string): Promise<void> {
      return write(id);
    }

    @MessagePattern('message')
    @Decorated
    onMessage(@Payload() id: string): Promise<void> {
      return write(id);
    }
  }

  await database.query('DELETE FROM edit');
  const log = new ErrorLog();
  const imports =
    decorators.length > 0 ? [lockModule(options), IdempotencyModule.forRoot({ records: memoryRecords() })] : [];
  const module = await Test.createTestingModule({ imports, controllers: [Edits], providers: [Documents, Gateway] })
    .setLogger(log)
    .compile();
  const app = module.createNestApplication({ logger: log });
  const broker = new Broker();
  app.useWebSocketAdapter(new IoAdapter(app)).connectMicroservice({ strategy: broker });
  await app.startAllMicroservices();
  const url = await listen(app);
  cleanUps.push(() => app.close());
  const disconnected = watchDisconnects(app);

  const send = {
    HTTP: (path: string) => IDS.map((id) => open(url, `${path}/${id}`).leave),
    WebSocket: (event: string) => {
      const client = io(url, { transports: ['websocket'], reconnection: false });
      for (const id of IDS) client.emit(event, id);
      return [() => client.disconnect()];
    },
  };
  return {
    app,
    log,
    gate,
    broker,
    get: (path: string) => open(url, path).answer,
    /** Sends all edits, and lets them be written once the server has noticed that their clients have gone. */
    async sendAndDisconnect(transport: keyof typeof send, handler: string): Promise<void> {
      const disconnects = send[transport](handler);
      await until(() => accepted === IDS.length);
      for (const disconnect of disconnects) disconnect();
      await disconnected();
      gate.open();
    },
  };
}

const allWritten = () => until(async () => (await written()) === IDS.length);

const HANDLERS = [
  ['WebSocket', 'plain'],
  ['WebSocket', 'guarded'],
  ['WebSocket', 'intercepted'],
  ['WebSocket', 'stream'],
  ['WebSocket', 'undeclared-stream'],
  ['HTTP', 'plain'],
  ['HTTP', 'stream'],
  ['HTTP', 'service-stream'],
] as const;

describe.each([
  ['without the package', []],
  ['with a lock', [lock]],
  ['with @Idempotent()', [idempotent]],
  ['with both', [idempotent, lock]],
])('an application %s', (_, decorators) => {
  it.each(HANDLERS)('applies all edits of a %s client that disconnects: %s', async (transport, handler) => {
    const { log, sendAndDisconnect } = await start(decorators);
    await sendAndDisconnect(transport, handler);
    await allWritten();
    expect([log.errors, log.warnings]).toEqual([[], []]);
  });

  it('applies all edits for which an interceptor has responded early', async () => {
    const { gate, get } = await start(decorators);
    for (const id of IDS) expect(await get(`background/${id}`)).toMatchObject({ body: 'accepted' });
    gate.open();
    await allWritten();
  });

  it.each([
    ['event', 'throughHandleEvent'],
    ['event', 'throughHandler'],
    ['message', 'throughHandleEvent'],
    ['message', 'throughHandler'],
  ] as const)('has handled each %s when a custom transport acknowledges it: %s', async (pattern, deliver) => {
    const { gate, broker } = await start(decorators);
    void gate.reached.then(nextTurn).then(() => gate.open());
    await Promise.all(IDS.map((id) => broker[deliver](pattern, id)));
    expect(await written()).toBe(IDS.length);
  });

  it.each([false, true])(
    'responds after a commit that is emitted as a promise; interceptor: %s',
    async (interceptor) => {
      const { get } = await start(decorators, { interceptor });
      // Only a decorator makes duplicates safe.
      const ids = decorators.includes(lock) ? IDS : decorators.length > 0 ? ['1', '1', '1'] : ['1'];
      const responses = await Promise.all(ids.map((id) => get(`create/${id}`)));
      expect(responses).toMatchObject(ids.map((body) => ({ status: 200, body })));
      expect(await written()).toBe(1);
    },
  );
});

describe('an application whose key stays locked', () => {
  it.each(HANDLERS)(
    'logs and counts the edits that it drops after a %s client has gone: %s',
    async (transport, handler) => {
      const { app, log, sendAndDisconnect } = await start([lock], { shutdownTimeout: 0 });
      await app.get(LockService).acquire('document');
      await sendAndDisconnect(transport, handler);
      await until(async () => (await keysOf(app).waiting('document')) === IDS.length);
      await app.close();
      expect(log.warnings).toContainEqual(
        expect.stringContaining(`The shutdown refused ${IDS.length} waiting call(s)`),
      );
      await until(() => log.warnings.some((line) => line.includes('the call for "document" was ended')));
    },
  );

  it.each(HANDLERS.filter(([, handler]) => handler !== 'service-stream'))(
    'cancels the edits of a %s client with abortOnDisconnect: %s',
    async (transport, handler) => {
      const { app, log, sendAndDisconnect } = await start([lock], { abortOnDisconnect: true });
      await using _held = await app.get(LockService).acquire('document');
      await sendAndDisconnect(transport, handler);
      await nextTurn();
      expect([await keysOf(app).waiting('document'), log.errors, log.warnings]).toEqual([0, [], []]);
    },
  );

  it('sends Retry-After when a transaction is emitted as a promise', async () => {
    const { app, get } = await start([lock], { wait: 0 });
    await using _held = await app.get(LockService).acquire('document');
    expect(await get('create/1')).toMatchObject({ status: 423, headers: { 'retry-after': '1' } });
  });
});
