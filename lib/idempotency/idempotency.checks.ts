import 'reflect-metadata';
import type { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { types } from 'node:util';
import { optionError } from '../core/options/index.js';
import { layersOf } from '../nest/decorators/distributed-lock.decorator.js';
import { decoratedClasses } from '../nest/discovery/decorated-classes.js';
import type { IdempotencyRuntime } from './idempotency.runtime.js';
import { idempotentMethodIn, idempotentMethodOf, isHeaderKey } from './idempotent.decorator.js';

/** Rejects unsupported uses of `@Idempotent()` that can be detected only after all decorators have been applied. */
export function checkIdempotentMethods(
  discovery: DiscoveryService,
  scanner: MetadataScanner,
  runtime: IdempotencyRuntime,
): void {
  const hasClsTransactions = discovery.getProviders().some(({ name }) => String(name).includes('TransactionHost'));
  const templates = new Map<string, { readonly type: object; readonly label: string }>();

  for (const { type, methods } of decoratedClasses(discovery, scanner)) {
    for (const { name, method } of methods) {
      const idempotent = idempotentMethodOf(method) ?? idempotentMethodIn(type.prototype, name);
      if (idempotent === undefined) continue;
      const { key, options, place } = idempotent;
      runtime.recordsOf(options.store ?? runtime.settings.store, place);

      if (Reflect.hasMetadata('path', method) && idempotentMethodOf(method) === undefined) {
        throw optionError(
          place,
          'a decorator above it replaces the handler without copying its metadata, so responses cannot be recorded. Place @Idempotent() above that decorator',
        );
      }
      if (isHeaderKey(key) && !Reflect.hasMetadata('path', method)) {
        throw optionError(
          place,
          "a header() key identifies a request, but the method is not a route handler. Move the decorator to the handler, or use a key such as 'pay:<id>'",
        );
      }
      if (Reflect.hasMetadata('__sse__', method)) {
        throw optionError(
          place,
          'server-sent events cannot be replayed. Move the decorator to the service method that has the effect',
        );
      }
      // @Transactional() of nestjs-cls leaves no metadata, but replaces the method with a Proxy.
      if (hasClsTransactions && layersOf(method).some((layer) => types.isProxy(layer) && idempotentMethodOf(layer))) {
        throw optionError(
          place,
          '@Transactional() or a similar decorator wraps it, so the record would survive a failed commit. Use the order @Idempotent(), @DistributedLock(), @Transactional(), from top to bottom',
        );
      }

      // Templates with `<this.…>` can give different keys in different classes, so they are not compared.
      if (typeof key !== 'string' || key.includes('<this.')) continue;
      const label = `${type.name}.${name}`;
      const shape = key.replace(/<[^<>]*>/g, '<>');
      const other = templates.get(shape);
      if (other !== undefined && (other.type !== type || other.label !== label)) {
        throw optionError(
          place,
          `${other.label} and ${label} have the same key, so one would return the result of the other. Give each its own key`,
        );
      }
      templates.set(shape, { type, label });
    }
  }
}
