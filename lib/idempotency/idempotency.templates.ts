import 'reflect-metadata';
import type { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { optionError } from '../core/options/index.js';
import { decoratedClasses } from '../nest/discovery/decorated-classes.js';

const TEMPLATE = Symbol.for('nestjs-distributed-lock:idempotency-template');

export function markTemplate(method: object, template: string): void {
  Reflect.defineMetadata(TEMPLATE, template, method);
}

/** @throws LockOptionsError when two methods have one template: the second would not run, and get the result of the first */
export function checkTemplates(discovery: DiscoveryService, scanner: MetadataScanner): void {
  const users = new Map<string, { readonly type: object; readonly by: string }>();
  for (const { type, methods } of decoratedClasses(discovery, scanner)) {
    for (const { name, method } of methods) {
      const template = Reflect.getOwnMetadata(TEMPLATE, method) as string | undefined;
      // A field of the object may differ from class to class.
      if (template === undefined || template.includes('<this.')) continue;
      const by = `${type.name}.${name}`;
      // Whatever the parameters are called.
      const shape = template.replace(/<[^<>]*>/g, '<>');
      const other = users.get(shape);
      if (other !== undefined && (other.type !== type || other.by !== by)) {
        throw optionError(
          `@Idempotent("${template}")`,
          `${other.by} and ${by} have the same key, so the second would not run, and return the result of the first. Give each a key of its own`,
        );
      }
      users.set(shape, { type, by });
    }
  }
}
