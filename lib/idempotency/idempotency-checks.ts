import 'reflect-metadata';
import type { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { types } from 'node:util';
import { optionError } from '../core/options/index.js';
import { layersOf } from '../nest/decorators/distributed-lock.decorator.js';
import { decoratedClasses } from '../nest/discovery/decorated-classes.js';
import type { IdempotencyRuntime } from './idempotency-runtime.js';
import { idempotentMethodIn, idempotentMethodOf } from './idempotent.decorator.js';
import { refuseUnscopedHeader, routeParameters } from './operation.js';

/** Rejects unsupported uses of `@Idempotent()` that can be detected only after all decorators have been applied. */
export function checkIdempotentMethods(
  discovery: DiscoveryService,
  scanner: MetadataScanner,
  runtime: IdempotencyRuntime,
): void {
  const hasClsTransactions = discovery.getProviders().some(({ name }) => String(name).includes('TransactionHost'));
  for (const { type, registrations, methods } of decoratedClasses(discovery, scanner)) {
    for (const { name, method } of methods) {
      const idempotent = idempotentMethodOf(method) ?? idempotentMethodIn(type.prototype, name);
      if (idempotent === undefined) continue;
      const { operation, options, place } = idempotent;
      runtime.recordsOf(options.store ?? runtime.settings.store, place);

      if (Reflect.hasMetadata('path', method) && idempotentMethodOf(method) === undefined) {
        throw optionError(
          place,
          'a decorator above it replaces the handler without copying its metadata, so responses cannot be recorded. Place @Idempotent() above that decorator',
        );
      }
      if (operation === undefined && !Reflect.hasMetadata('path', method)) {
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

      if (operation === undefined) continue;
      for (const { instance, module = 'a module' } of registrations) {
        if (Reflect.hasMetadata('path', method))
          refuseUnscopedHeader(operation.key, operation.info, routeParameters(type, name), instance);
        const resolved = operation.name.tryResolve(instance);
        if (resolved !== undefined) runtime.operations.use(resolved, operation, instance as object, module);
      }
    }
  }
}
