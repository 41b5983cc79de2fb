import type { INestApplicationContext, Type } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';

/** Returns the method `handle()` of a provider as Nest calls a handler, but without exception filters. */
export function withInterceptors(app: INestApplicationContext, type: Type) {
  const instance = app.get(type);
  const enhancers = { filters: false, interceptors: true };
  return app
    .get(ExternalContextCreator)
    .create(instance, instance.handle, 'handle', undefined, undefined, undefined, undefined, enhancers);
}
