import { Scope, type FactoryProvider, type InjectionToken } from '@nestjs/common';
import { INQUIRER } from '@nestjs/core';
import { LockOptionsError } from '../core/errors/index.js';

// One list for all copies of the package that a process has loaded.
const COPIES = Symbol.for('nestjs-distributed-lock:services');
const list = ((globalThis as Record<symbol, unknown>)[COPIES] ??= []) as InjectionToken[];

/** Makes a provider of this copy of the package known to all other copies. */
export function registerCopy(service: InjectionToken): void {
  list.push(service);
}

/** Providers that say why a provider of another copy of the package cannot be injected. Transient: only made if somebody asks. */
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
