import { Controller, Get, Param, UseInterceptors } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';

/** Locks of the bare commands of Redis, for the handler that has no other. */
export const bare = { withLock: undefined };

/** A pool of Postgres, for the handlers that do some work. */
export const database = { pool: undefined };

/** The handler of an application that has no locks at all. */
export class PlainShop {
  plain(id) {
    return { id };
  }
}

/** The same handler: without a lock, with the bare commands of Redis around it, and with a lock in each store. */
export class Shop {
  plain(id) {
    return { id };
  }

  // Express tries the routes in this order. The two that are compared most are neighbours.
  redis(id) {
    return { id };
  }

  bare(id) {
    return bare.withLock(id, async () => ({ id }));
  }

  intercepted(id) {
    return this.bare(id);
  }

  memory(id) {
    return { id };
  }

  write(id) {
    const text = 'INSERT INTO bench_orders VALUES ($1, now()) ON CONFLICT (id) DO UPDATE SET paid_at = now()';
    return database.pool.query(text, [id]).then(() => ({ id }));
  }

  lockedWrite(id) {
    return this.write(id);
  }
}

// What TypeScript makes of decorators.
const decorate = ({ prototype }, name, ...decorators) => {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, name);
  Param('id')(prototype, name, 0);
  for (const decorator of [...decorators, Get(`${name}/:id`)]) decorator(prototype, name, descriptor);
  Object.defineProperty(prototype, name, descriptor);
};
const locked = (store) => DistributedLock('order:<id>', { store, returns: 'promise' });
decorate(PlainShop, 'plain');
decorate(Shop, 'plain');
decorate(Shop, 'bare');
// What a lock needs for a handler: the commands, and an interceptor. This one does nothing.
decorate(Shop, 'intercepted', UseInterceptors({ intercept: (_, next) => next.handle() }));
decorate(Shop, 'memory', locked('memory'));
decorate(Shop, 'redis', locked('redis'));
decorate(Shop, 'write');
decorate(Shop, 'lockedWrite', locked('redis'));
Controller()(PlainShop);
Controller()(Shop);
