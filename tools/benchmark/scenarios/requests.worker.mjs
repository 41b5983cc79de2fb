// The application of requests.mjs. It uses Fastify, because the cost of Express would hide the differences.
import { Controller, Dependencies, Get, Module, Param, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { serve } from '../support/worker.mjs';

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
}

class App {}

/** Applies a decorator to a method, as TypeScript does. */
function decorate({ prototype }, method, decorator) {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, method);
  Object.defineProperty(prototype, method, Reflect.decorate([decorator], prototype, method, descriptor));
}

let app;

async function listen({ contestant, context }) {
  for (const route of ['service', 'intercepted', 'handler']) {
    Param('id')(OrderController.prototype, route, 0);
    decorate(OrderController, route, Get(`${route}/:id`));
  }
  decorate(OrderController, 'intercepted', UseInterceptors({ intercept: (_, next) => next.handle() }));
  const imports = [];
  if (contestant) {
    const { lockModule, lockDecorator } = await import(`../contestants/${contestant.file}.mjs`);
    imports.push(await lockModule(context, contestant));
    decorate(OrderService, 'find', await lockDecorator(contestant));
    decorate(OrderController, 'handler', await lockDecorator(contestant));
  }
  Reflect.decorate([Controller(), Dependencies(OrderService)], OrderController);
  Module({ imports, controllers: [OrderController], providers: [OrderService] })(App);

  app = await NestFactory.create(App, new FastifyAdapter(), { logger: ['error', 'warn'], abortOnError: false });
  await app.listen(0, '127.0.0.1');
  return app.getUrl();
}

/** Returns the µs that all threads have used, including those of the garbage collector. */
async function cpuTime() {
  const { user, system } = process.cpuUsage();
  return user + system;
}

serve({ listen, cpuTime, close: () => app.close() });
