// Which routes `@Idempotent()` on a controller covers.
import { MetadataScanner } from '@nestjs/core';
import { optionError } from '../../core/options/index.js';
import { declaringPrototype } from '../../nest/lock-metadata.js';
import { httpMethodOf } from '../../nest/nest-internals.js';
import { idempotentMethodIn } from '../idempotent-method.js';

const COVERED = Symbol.for('nestjs-distributed-lock:idempotent-controller');
const OPTED_OUT = Symbol.for('nestjs-distributed-lock:not-idempotent');

/** The methods that HTTP and WebDAV define as read-only. */
const SAFE_METHODS = ['GET', 'HEAD', 'OPTIONS', 'TRACE', 'SEARCH', 'PROPFIND', 'QUERY'];

export const isWriteMethod = (method: string | undefined): boolean =>
  method !== undefined && !SAFE_METHODS.includes(method);

export function optOut(prototype: object, name: string | symbol): void {
  Reflect.defineMetadata(OPTED_OUT, true, prototype, name);
}

/** Returns the names of the routes to decorate. */
export function coverController(prototype: object, callSite: string): string[] {
  const routes = writeRoutesOf(prototype);
  if (routes.length === 0)
    throw optionError(callSite, 'the class has no route that writes, such as a @Post(). Put the decorator on a method');
  Reflect.defineMetadata(COVERED, true, prototype);
  return routes.filter((name) => isUndecided(prototype, name));
}

export function refuseUncoveredRoutes(prototype: object | null): void {
  if (!prototype || !Reflect.hasMetadata(COVERED, prototype)) return;
  const uncovered = writeRoutesOf(prototype).find((name) => isUndecided(prototype, name));
  if (uncovered === undefined) return;
  throw optionError(
    `${prototype.constructor.name}.${uncovered}`,
    '@Idempotent() on the controller does not cover this route, which a subclass or a later decorator has added. ' +
      'Put it on this class, above its other decorators, or give the route @Idempotent(false)',
  );
}

function writeRoutesOf(prototype: object): string[] {
  const names = new MetadataScanner().getAllMethodNames(prototype);
  return names.filter((name) => isWriteMethod(httpMethodOf(Reflect.get(prototype, name) as object)));
}

function isUndecided(prototype: object, name: string): boolean {
  const hasOptedOut = Reflect.hasOwnMetadata(OPTED_OUT, declaringPrototype(prototype, name) ?? prototype, name);
  return !hasOptedOut && idempotentMethodIn(prototype, name) === undefined;
}
