import type { CanActivate, ModuleMetadata, Type } from '@nestjs/common';
import { hasMethod, optionError, readOptions, rules, show, type RulesFor, type Values } from '../core/options/index.js';

/** As for `@UseGuards()`: a class that Nest creates, or an object. */
export type InspectorGuard = Type<CanActivate> | CanActivate;

export interface LockInspectorOptions {
  /** Whether the page shows keys. By default it shows what each was made from (`order:<orderId>`): keys can hold names or numbers of people. */
  readonly keys?: boolean;
}

/** What Nest must know before it asks for the options: with `forRootAsync()` these are beside `useFactory`. */
export interface InspectorRoute {
  /** Where the page is, behind the application's global prefix. @default 'locks' */
  readonly path?: string;
  /** Who may see the page and release locks. With `NODE_ENV=production` the application does not start without one. */
  readonly guard?: InspectorGuard | readonly InspectorGuard[] | undefined;
  /** Modules that export what the guard injects. */
  readonly imports?: ModuleMetadata['imports'];
}

const PLACE = 'LockInspectorModule';
const RULES = { keys: rules.withDefault(false, rules.bool) } satisfies RulesFor<LockInspectorOptions>;

export const INSPECTOR_SETTINGS = Symbol('nestjs-distributed-lock:inspector');

export type InspectorSettings = Values<typeof RULES>;

/** @throws LockOptionsError that names the option, its value and what is allowed */
export function readInspectorOptions(options: unknown): InspectorSettings {
  return readOptions({ place: PLACE, example: "{ path: '/locks', guard: OperatorGuard }" }, RULES, options);
}

export function readPath(path: unknown): string {
  const name = rules.text("a path of letters, digits, '-', '_' and '/', as in '/locks'", /^\/?[\w-]+(\/[\w-]+)*\/?$/);
  return name(path, 'path', PLACE).replace(/^\/|\/$/g, '');
}

/** @throws LockOptionsError for what is no guard */
export function readGuards(guard: unknown): readonly InspectorGuard[] {
  // A guard that could not be imported must not count as none.
  const guards = guard === undefined ? [] : Array.isArray(guard) ? (guard as unknown[]) : [guard];
  const wrong = guards.findIndex((each) => !isGuard(each));
  if (wrong < 0) return guards as InspectorGuard[];
  throw optionError(
    PLACE,
    `guard is ${show(guards[wrong])}, but must be what @UseGuards() takes: a class with canActivate(), or an object that has it`,
  );
}

/** @throws LockOptionsError in production */
export function requireGuard(guards: readonly InspectorGuard[]): void {
  if (guards.length > 0 || process.env['NODE_ENV'] !== 'production') return;
  throw optionError(
    PLACE,
    'it does not start without a guard with NODE_ENV=production, since everyone who reaches the page could release locks. ' +
      "Give one: LockInspectorModule.forRoot({ path: '/locks', guard: OperatorGuard })",
  );
}

function isGuard(value: unknown): boolean {
  return (
    hasMethod(value, 'canActivate') || hasMethod((value as { prototype?: unknown } | null)?.prototype, 'canActivate')
  );
}
