import { Controller, Get, Param } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';

/**
 * Returns the controller of the HTTP benchmark. Express tries routes in order, so every application has the same
 * routes.
 *
 * @param locked whether the handlers have `@DistributedLock`
 * @param withBareLock locks with the two bare Redis commands
 */
export function shopController({ locked, withBareLock, pool }) {
  class Shop {
    plain(id) {
      return { id };
    }

    redis(id) {
      return { id };
    }

    bare(id) {
      return withBareLock(id, async () => ({ id }));
    }

    memory(id) {
      return { id };
    }

    write(id) {
      const text = 'INSERT INTO bench_orders VALUES ($1, now()) ON CONFLICT (id) DO UPDATE SET paid_at = now()';
      return pool.query(text, [id]).then(() => ({ id }));
    }
  }

  // Applies the decorators as TypeScript does.
  const { prototype } = Shop;
  const stores = { plain: undefined, redis: 'redis', bare: undefined, memory: 'memory', write: 'redis' };
  for (const [name, store] of Object.entries(stores)) {
    const descriptor = Object.getOwnPropertyDescriptor(prototype, name);
    Param('id')(prototype, name, 0);
    if (locked && store) DistributedLock('order:<id>', { store, returns: 'promise' })(prototype, name, descriptor);
    Get(`${name}/:id`)(prototype, name, descriptor);
    Object.defineProperty(prototype, name, descriptor);
  }
  Controller()(Shop);
  return Shop;
}
