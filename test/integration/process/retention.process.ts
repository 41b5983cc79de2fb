// Ends each shape of call in each way, and prints the calls whose argument cannot then be garbage-collected.
// Needs --expose-gc, and a process of its own, because Jest's environment replaces FinalizationRegistry.
import 'reflect-metadata';
import { Controller, Get, Inject, Injectable, Module, Req, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { defer, type Observable } from 'rxjs';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LockInterceptor, LockModule, LockService, type Lock } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { elapse, Gate, nextTurn, until } from '../../support/time.js';

const LIMITS = { wait: 1_000, maxHold: 60_000 };
const MAX_COLLECTIONS = 10;

/** The argument of a call. Like a request, it is also in the call's async context, and can refer to the lock. */
class Order {
  readonly gate = new Gate();
  hasStarted = false;
  fails = false;
  lock: Lock | undefined;

  constructor(readonly id: string) {}

  async work(lock = locks.current()): Promise<string> {
    this.hasStarted = true;
    this.lock = lock;
    lock?.signal.addEventListener('abort', () => this.id);
    await this.gate.pass();
    if (this.fails) throw new Error('The work has failed.', { cause: this });
    return 'done';
  }
}

@Injectable()
class Orders {
  @DistributedLock('<order.id>')
  async promise(order: Order): Promise<string> {
    return order.work();
  }

  @DistributedLock('<order.id>', { returns: 'observable' })
  observable(order: Order): Observable<string> {
    return defer(() => order.work());
  }

  @DistributedLock('<order.id>')
  async *generator(order: Order): AsyncGenerator<string> {
    yield await order.work();
  }

  @Idempotent('service:<order.id>')
  async idempotent(order: Order): Promise<string> {
    return order.work();
  }
}

type Request = IncomingMessage & { order: Order };

@Controller()
class Routes {
  @Inject(Orders) private readonly orders!: Orders;

  @Get('locked')
  @DistributedLock('<request.order.id>')
  async locked(@Req() request: Request): Promise<string> {
    return request.order.work();
  }

  @Get('idempotent')
  @Idempotent('route:<request.order.id>')
  async idempotent(@Req() request: Request): Promise<string> {
    return request.order.work();
  }

  @Get('background')
  @UseInterceptors(LockInterceptor)
  background(@Req() { order }: Request): void {
    this.orders.promise(order).catch(ignore);
    this.orders.idempotent(order).catch(ignore);
  }
}

const clock = manualClock();

@Module({
  imports: [
    LockModule.forRoot({ store: memoryStore({ clock }), clock, ...LIMITS }),
    IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords({ clock }), clock, ...LIMITS }),
  ],
  controllers: [Routes],
  providers: [Orders],
})
class AppModule {}

const context = new AsyncLocalStorage<Order>();
/** The orders that are on their way to the server, which gets one request at a time. */
const sent: Order[] = [];

const app = await NestFactory.create(AppModule, { logger: false, abortOnError: false });
app.use((request: Request, response: ServerResponse, next: () => void) => {
  // Node caches the Date header for a second, with a timer in the async context of the request.
  response.sendDate = false;
  request.order = sent.pop()!;
  context.run(request.order, next);
});
await app.listen(0, '127.0.0.1');
const url = await app.getUrl();
const [locks, orders] = [app.get(LockService), app.get(Orders)];

/** Starts a call. Returns a function with which its consumer leaves, if it can. */
type Shape = (order: Order) => Promise<(() => unknown) | undefined>;

function ignore(): undefined {}

function direct(call: (order: Order) => Promise<unknown>): Shape {
  return async (order) => void context.run(order, call, order).catch(ignore);
}

function route(path: string): Shape {
  return async (order) => {
    sent.push(order);
    const request = get(`${url}/${path}`, { agent: false }, (response) => response.resume()).on('error', ignore);
    const [{ socket }] = (await once(app.getHttpServer(), 'request')) as [IncomingMessage];
    return () => (request.destroy(), until(() => socket.destroyed));
  };
}

const SHAPES: Record<string, Shape> = {
  promise: direct((order) => orders.promise(order)),
  async Observable(order) {
    const subscription = context.run(order, () => orders.observable(order).subscribe({ error: ignore }));
    return () => subscription.unsubscribe();
  },
  async generator(order) {
    const stream = context.run(order, () => Readable.from(orders.generator(order)).on('error', ignore).resume());
    return () => stream.destroy();
  },
  route: route('locked'),
  'manual lock': direct(async (order) => {
    const lock = await locks.acquire(order.id);
    // A lock that was lost needs no release.
    await order.work(lock).finally(() => lock.held && lock.release());
  }),
  'idempotent call': direct((order) => orders.idempotent(order)),
  'idempotent route': route('idempotent'),
  'call that outlasts its request': route('background'),
};

/** Calls a shape with the order, and ends that call. */
type Ending = (order: Order, shape: Shape) => Promise<unknown>;

async function begin(order: Order, shape: Shape): ReturnType<Shape> {
  const leave = await shape(order);
  await order.gate.reached;
  await nextTurn();
  return leave;
}

const ENDINGS: Record<string, Ending> = {
  async result(order, shape) {
    await begin(order, shape);
    order.gate.open();
  },
  async error(order, shape) {
    await begin(order, shape);
    order.fails = true;
    order.gate.open();
  },
  async contention(order, shape) {
    await begin(new Order(order.id), shape);
    await shape(order);
    await nextTurn();
    await clock.advance(LIMITS.wait);
    assert.equal(order.hasStarted, false);
  },
  async 'a consumer that leaves'(order, shape) {
    const leave = await begin(order, shape);
    await leave?.();
    await nextTurn();
    order.gate.open();
  },
  async 'a lost lock'(order, shape) {
    await begin(order, shape);
    await clock.advance(2 * LIMITS.maxHold);
    order.gate.open();
  },
  async 'a lost lock, in work that hangs'(order, shape) {
    const leave = await begin(order, shape);
    await clock.advance(2 * LIMITS.maxHold);
    await leave?.();
  },
};

/** A function of its own, so that no variable of its caller refers to the order. */
async function run(id: string, shape: Shape, ending: Ending): Promise<WeakRef<Order>> {
  const order = new Order(id);
  await ending(order, shape);
  return new WeakRef(order);
}

async function isCollected(order: WeakRef<Order>): Promise<boolean> {
  for (let collection = 0; collection < MAX_COLLECTIONS; collection += 1) {
    // Sockets and finalizers need turns of the event loop.
    await elapse(5);
    globalThis.gc!();
    if (order.deref() === undefined) return true;
  }
  return false;
}

const retained: string[] = [];
let calls = 0;
for (const [shapeName, shape] of Object.entries(SHAPES)) {
  for (const [endingName, ending] of Object.entries(ENDINGS)) {
    const order = await run(`order-${(calls += 1)}`, shape, ending);
    if (!(await isCollected(order))) retained.push(`${shapeName}, after ${endingName}`);
  }
}
assert.equal(await isCollected(await run('control', SHAPES['promise']!, begin)), false, 'a holder keeps its argument');
console.log(JSON.stringify(retained));
// The rivals and the work that hangs would delay a shutdown.
process.exit();
