import { Scope, type FactoryProvider, type InjectionToken } from '@nestjs/common';
import { INQUIRER } from '@nestjs/core';
import { LockOptionsError } from '../core/errors/index.js';

// One list, shared by all copies of this package in the process.
const COPIES = Symbol.for('nestjs-distributed-lock:services');
const list = ((globalThis as Record<symbol, unknown>)[COPIES] ??= []) as InjectionToken[];

/** Registers a provider token of this copy of the package, so that other copies can recognise it. */
export function registerCopy(service: InjectionToken): void {
  list.push(service);
}

/**
 * Creates providers that throw an explanatory error when a class injects a service from another copy of this package.
 * They are transient, so Nest instantiates them only on injection.
 */
export function otherCopies(...own: InjectionToken[]): FactoryProvider[] {
  return list
    .filter((service) => !own.includes(service))
    .map((service) => ({
      provide: service,
      scope: Scope.TRANSIENT,
      inject: [INQUIRER],
      useFactory: (inquirer: unknown) => {
        const name = (inquirer as object | undefined)?.constructor.name ?? 'A class';
        throw new LockOptionsError(
          `${name} uses another copy of nestjs-distributed-lock than the LockModule of this application: another installed ` +
            'version, or the ES module beside the CommonJS one. `npm ls nestjs-distributed-lock` lists the versions. Install ' +
            'one version for the whole tree, as a peer dependency of shared libraries, and import it everywhere or require it everywhere.',
        );
      },
    }));
}
