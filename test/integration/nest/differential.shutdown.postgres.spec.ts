// Closes an application that has accepted work, without the package and with it. TypeORM closes in
// onApplicationShutdown(), so work that a lock delays beyond that hook is lost.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Inject, UseGuards } from '@nestjs/common';
import { EventPattern, MessagePattern, Payload, Transport, type TcpOptions } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { TypeOrmModule } from '@nestjs/typeorm';
import { randomUUID } from 'node:crypto';
import { lastValueFrom } from 'rxjs';
import { DataSource } from 'typeorm';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { createLockService, DistributedLock, LockModule, LockShutdownError } from '../../../lib/index.js';
import { postgresRecords, postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { freePort } from '../../../tools/servers/ports.js';
import { elapse, Gate, nextTurn, until } from '../../support/time.js';
import { ErrorLog } from '../../support/nest/application.js';
import { clientOf } from '../../support/nest/rpc-client.js';

interface Edit {
  readonly document: string;
  readonly id: number;
}

const COUNT = 15;
/** Makes queued work outlast a shutdown that does not wait for it. A longer delay cannot fail a test. */
const WORK_MS = 20;

const lock = (key: string | string[] = '<edit.document>') => DistributedLock(key, { wait: '1m' }) as MethodDecorator;
const idempotent = () =>
  Idempotent('write:<edit.document>:<edit.id>', { shared: true, scope: 'global' }) as MethodDecorator;

const cleanUps = useCleanUps();
let server: PostgresServer;

beforeAll(async () => {
  server = await PostgresServer.start();
  await server.query('CREATE TABLE edit (document text, id int)');
});
afterAll(() => server.stop());

/** Starts the application. Without decorators, it contains nothing of the package. */
async function start(decorators: MethodDecorator[], shutdownTimeout = '30s') {
  const Decorated: MethodDecorator = (target, name, descriptor) =>
    Reflect.decorate(decorators, target, name, descriptor);
  const closing = new Gate();
  const document = randomUUID();
  const running = new Set<Edit>();
  const work = { before: (_edit: Edit): unknown => undefined };
  let accepted = 0;
  let sent = 0;

  @Controller()
  @UseGuards({ canActivate: () => (accepted += 1) > 0 })
  class Edits {
    @Inject(DataSource) private readonly dataSource!: DataSource;

    @EventPattern('event')
    @Decorated
    async onEvent(@Payload() edit: Edit): Promise<void> {
      await this.write(edit);
    }

    @MessagePattern('message')
    @Decorated
    async onMessage(@Payload() edit: Edit): Promise<number> {
      await this.write(edit);
      return edit.id;
    }

    /** Nest waits for no handler, so the application allows time for those that have started. */
    async onModuleDestroy(): Promise<void> {
      if (decorators.length === 0) await until(() => running.size === 0);
    }

    private async write(edit: Edit): Promise<void> {
      running.add(edit);
      await closing.pass();
      await work.before(edit);
      await elapse(WORK_MS);
      await this.dataSource.query('INSERT INTO edit VALUES ($1, $2)', [edit.document, edit.id]);
      running.delete(edit);
    }
  }

  const ofPackage = () => [
    LockModule.forRootAsync({
      inject: [DataSource],
      useFactory: (pool: DataSource) => ({ store: postgresStore({ pool }), shutdownTimeout }),
    }),
    IdempotencyModule.forRootAsync({
      inject: [DataSource],
      useFactory: (pool: DataSource) => ({ records: postgresRecords({ pool }), shutdownTimeout }),
    }),
  ];
  const orm = TypeOrmModule.forRoot({ type: 'postgres', url: server.url });
  const imports = decorators.length > 0 ? [orm, ...ofPackage()] : [orm];
  const log = new ErrorLog();
  const module = await Test.createTestingModule({ imports, controllers: [Edits] })
    .setLogger(log)
    .compile();
  const transport: TcpOptions = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } };
  const app = module.createNestApplication();
  app.connectMicroservice(transport);
  await app.init();
  await app.startAllMicroservices();
  const client = clientOf(transport);
  cleanUps.push(() => client.close());
  await client.connect();

  const edits = (): Edit[] => Array.from({ length: COUNT }, () => ({ document, id: (sent += 1) }));
  const allAccepted = () => until(() => accepted === sent);
  return {
    log,
    work,
    document,
    allAccepted,
    close: () => Promise.all([app.close(), nextTurn().then(() => closing.open())]),
    shutdownBegun: () => closing.pass().then(nextTurn),
    send: () => Promise.all(edits().map((edit) => lastValueFrom(client.send<number>('message', edit)))),
    emit: async () => {
      for (const edit of edits()) client.emit('event', edit);
      await allAccepted();
    },
    written: async () => (await server.query(`SELECT FROM edit WHERE document = '${document}'`)).length,
  };
}

describe.each<[string, () => MethodDecorator[]]>([
  ['without the package', () => []],
  ['with a lock', () => [lock()]],
  ['with a lock on several keys', () => [lock(['a:<edit.document>', 'b:<edit.document>'])]],
  ['with two locks', () => [lock(), lock('inner:<edit.document>')]],
  ['with @Idempotent()', () => [idempotent()]],
  ['with @Idempotent() above a lock', () => [idempotent(), lock()]],
  ['with @Idempotent() below a lock', () => [lock(), idempotent()]],
])('a shutdown %s', (_name, decorators) => {
  it('writes the events that arrived before it, and those that arrive until the transport closes', async () => {
    const { close, log, work, emit, written } = await start(decorators());
    // The second batch arrives while the shutdown waits for the first, and outlasts it.
    work.before = ({ id }) => (id === COUNT ? emit() : elapse(id > COUNT ? WORK_MS : 0));
    await emit();
    await close();
    expect({ written: await written(), errors: log.errors }).toEqual({ written: 2 * COUNT, errors: [] });
  });

  it('replies to the messages that arrived before it', async () => {
    const { close, send, allAccepted } = await start(decorators());
    const replies = send();
    await allAccepted();
    await Promise.all([close(), expect(replies).resolves.toHaveLength(COUNT)]);
  });
});

describe('a shutdown while another process holds the key', () => {
  async function holdElsewhere(key: string) {
    const other = await createLockService({
      store: postgresStore({ connection: server.url }),
      logger: false,
      shutdownTimeout: 0,
    });
    cleanUps.push(() => other.close());
    return other.acquire(key);
  }

  it('writes the events once the key is free', async () => {
    const { close, document, emit, shutdownBegun, written } = await start([lock()]);
    const held = await holdElsewhere(document);
    await emit();
    await Promise.all([close(), shutdownBegun().then(() => held.release())]);
    expect(await written()).toBe(COUNT);
  });

  it('logs each event that it drops after shutdownTimeout', async () => {
    const { close, log, document, emit } = await start([lock()], '100ms');
    await holdElsewhere(document);
    await emit();
    await close();
    expect(log.errors).toEqual(Array(COUNT).fill(expect.any(LockShutdownError)));
  });
});
