import type { CanActivate, ConfigurableModuleAsyncOptions, ModuleMetadata, Type } from '@nestjs/common';
import { hasMethod, optionError, readOptions, rules, type RulesFor, type Values } from '../core/options/index.js';
import { show } from '../utils/show.js';

export type InspectorGuard = Type<CanActivate> | CanActivate;

/**
 * The options of `LockInspectorModule`.
 *
 * @experimental It can change in any release.
 */
export interface LockInspectorOptions {
  /**
   * Whether the page shows keys and the errors of jobs, which may contain personal data. Otherwise it shows templates
   * such as `order:<orderId>`, or else opaque hashes, and its search takes the start of a template or a complete key.
   * It never shows owner tokens, or the addresses of stores.
   *
   * @default false
   */
  readonly showKeys?: boolean;
}

/**
 * The options that define the route. With `forRootAsync()`, pass them next to `useFactory`.
 *
 * @experimental It can change in any release.
 */
export interface InspectorRoute {
  /**
   * The path of the page, after the application's global prefix.
   *
   * @default 'locks'
   */
  readonly path?: string;
  /**
   * The guard or guards that must admit only operators, not every signed-in user. Browsers send cookies and Basic
   * credentials, but no bearer tokens. The log of a release names the `username`, `email`, `name`, `sub` or `id` of
   * `request.user`.
   */
  readonly guard: InspectorGuard | readonly InspectorGuard[];
  /** The modules that export the guard's dependencies. */
  readonly imports?: ModuleMetadata['imports'];
}

/**
 * The options of `LockInspectorModule.forRootAsync()`. A class for `useClass` or `useExisting` implements
 * `createLockInspectorOptions()`.
 *
 * @experimental It can change in any release.
 */
export interface LockInspectorModuleAsyncOptions
  extends
    ConfigurableModuleAsyncOptions<LockInspectorOptions, 'createLockInspectorOptions'>,
    Omit<InspectorRoute, 'imports'> {}

const CALL_SITE = 'LockInspectorModule';
const RULES = { showKeys: rules.withDefault(false, rules.bool) } satisfies RulesFor<LockInspectorOptions>;

export const INSPECTOR_SETTINGS = Symbol('nestjs-distributed-lock:inspector');

export type InspectorSettings = Values<typeof RULES>;

export function readInspectorOptions(options: unknown): InspectorSettings {
  return readOptions({ callSite: CALL_SITE, example: "{ path: '/locks', guard: OperatorGuard }" }, RULES, options);
}

export function readPath(path: unknown): string {
  const name = rules.text("a path of letters, digits, '-', '_' and '/', as in '/locks'", /^\/?[\w-]+(\/[\w-]+)*\/?$/);
  return name(path, 'path', CALL_SITE).replace(/^\/|\/$/g, '');
}

export function readGuards(guard: unknown): readonly InspectorGuard[] {
  const guards: unknown[] = [guard].flat();
  const wrong = guards.findIndex((each) => !isGuard(each));
  if (wrong < 0 && guards.length > 0) return guards as InspectorGuard[];
  throw optionError(
    CALL_SITE,
    `guard is ${wrong < 0 ? 'an empty list' : show(guards[wrong])}, but must be a class or an object with canActivate(), as for @UseGuards(), ` +
      'because anyone who can reach the page could release locks. Pass guard: OperatorGuard to forRoot(), or next to useFactory. ' +
      'If you did, look for a circular import. If a global guard or a proxy already admits only operators, pass guard: { canActivate: () => true }',
  );
}

function isGuard(value: unknown): boolean {
  return (
    hasMethod(value, 'canActivate') || hasMethod((value as { prototype?: unknown } | null)?.prototype, 'canActivate')
  );
}
