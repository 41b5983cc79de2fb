// The application of requests.mjs and idempotent-requests.mjs. It uses Fastify, because the cost of Express would hide
// the differences.
import { Body, Controller, Dependencies, Get, Module, Param, Post, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { cpuTime } from '../support/cpu-time.mjs';
import { decorate } from '../support/decorate.mjs';
import { serve } from '../support/worker.mjs';

let orderCount = 0;

class OrderService {
  async find(id) {
    return { id };
  }
}

class OrderController {
  constructor(orders) {
    this.orders = orders;
  }

  /** Calls the locked service. */
  async service(id) {
    return this.orders.find(id);
  }

  /** Calls the locked service, behind an interceptor that does nothing. */
  async intercepted(id) {
    return this.orders.find(id);
  }

  /** Is locked itself. */
  async handler(id) {
    return { id };
  }

  /** Is idempotent. */
  async create(order) {
    orderCount += 1;
    return order;
  }
}

class App {}

let app;

async function listen({ contestant, context }) {
  for (const route of ['service', 'intercepted', 'handler']) {
    Param('id')(OrderController.prototype, route, 0);
    decorate(OrderController, route, Get(`${route}/:id`));
  }
  decorate(OrderController, 'intercepted', UseInterceptors({ intercept: (_, next) => next.handle() }));
  Body()(OrderController.prototype, 'create', 0);
  decorate(OrderController, 'create', Post('orders'));
  const { nestModule, lockDecorator, idempotentDecorator } = contestant
    ? await import(`../contestants/${contestant.file}.mjs`)
    : {};
  const imports = nestModule ? [await nestModule(context, contestant)] : [];
  if (lockDecorator) {
    decorate(OrderService, 'find', await lockDecorator(contestant));
    decorate(OrderController, 'handler', await lockDecorator(contestant));
  }
  if (idempotentDecorator) decorate(OrderController, 'create', idempotentDecorator());
  Reflect.decorate([Controller(), Dependencies(OrderService)], OrderController);
  Module({ imports, controllers: [OrderController], providers: [OrderService] })(App);

  app = await NestFactory.create(App, new FastifyAdapter(), { logger: ['error', 'warn'], abortOnError: false });
  await app.listen(0, '127.0.0.1');
  return app.getUrl();
}

/** Returns how often `create()` has run since the last call. */
async function takeOrderCount() {
  const count = orderCount;
  orderCount = 0;
  return count;
}

serve({ listen, cpuTime: async () => cpuTime(), takeOrderCount, close: () => app.close() });
