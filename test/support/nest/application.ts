import type { DynamicModule, INestApplicationContext, LoggerService } from '@nestjs/common';
import { concat, defer, of, switchMap, type Observable } from 'rxjs';
import { LockModule, LockService, type LockModuleExtras, type LockModuleOptions } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { elapse, type Gate } from '../time.js';

/** A lock module with its own store. The default wait outlasts any test, so it never ends by timeout. */
export function lockModule(options: Partial<LockModuleOptions> & LockModuleExtras = {}): DynamicModule {
  return LockModule.forRoot({
    store: memoryStore(),
    wait: '1h',
    instance: 'holder-1',
    ...options,
  } as LockModuleOptions);
}

/** Combines decorators, which are listed from top to bottom, as the compiler applies them. */
export const stack =
  (...decorators: MethodDecorator[]): MethodDecorator =>
  (target, name, descriptor) =>
    Reflect.decorate(decorators, target, name, descriptor) as typeof descriptor;

/** What tests ask of a key. */
export function keysOf(app: INestApplicationContext) {
  const locks = app.get(LockService);
  return {
    free: async (key: string) => (await locks.inspect(key)) === undefined,
    waiting: async (key: string) => (await locks.inspect(key))?.localWaiters ?? 0,
  };
}

/** Emits 0 at once. Emits 1 and 2 and completes when the gate opens. */
export function gatedStream(gate: Gate): Observable<number> {
  return concat(of(0), defer(() => gate.pass()).pipe(switchMap(() => [1, 2])));
}

/** Counts how many bodies run at once. */
export class Gauge {
  runs = 0;
  most = 0;
  #running = 0;

  async run(ms = 20): Promise<void> {
    this.runs += 1;
    this.#running += 1;
    this.most = Math.max(this.most, this.#running);
    // Gives other bodies the chance to overlap. A longer delay cannot fail a test.
    await elapse(ms);
    this.#running -= 1;
  }
}

/** Prints nothing, and keeps the errors and warnings. */
export class ErrorLog implements LoggerService {
  readonly errors: unknown[] = [];
  readonly warnings: string[] = [];
  log(): void {}
  warn(message?: unknown): void {
    this.warnings.push(String(message));
  }
  error(message: unknown): void {
    this.errors.push(message);
  }
}
