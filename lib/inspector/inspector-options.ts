import type { CanActivate, ConfigurableModuleAsyncOptions, ModuleMetadata, Type } from '@nestjs/common';
import { hasMethod, optionError, readOptions, rules, type RulesFor, type Values } from '../core/options/index.js';
import { show } from '../utils/show.js';

/** A guard class or instance, as accepted by `@UseGuards()`. */
export type InspectorGuard = Type<CanActivate> | CanActivate;

/**
 * The options of `LockInspectorModule`.
 *
 * @experimental It can change in any release.
 */
export interface LockInspectorOptions {
  /**
   * Whether the page shows keys, which may contain personal data, instead of templates such as `order:<orderId>`.
   *
   * While keys are hidden, a lock without a known template is shown as an opaque hash. So are names that are supplied
   * at run time, such as the key of a `campaign()` or a `runJob()`, or a `template` without a placeholder. The search
   * takes the start of a template or a complete key, and neither it nor the order of the rows reveals a part of a key.
   * The errors of a job's failed ticks are hidden too.
   *
   * The page never shows owner tokens, or the addresses and passwords of stores.
   *
   * @default false
   */
  readonly showKeys?: boolean;
}

/**
 * The options that define the route. With `forRootAsync()`, pass them next to `useFactory` instead of returning them
 * from it.
 *
 * @experimental It can change in any release.
 */
export interface InspectorRoute {
  /**
   * The path of the page, after the application's global prefix. The page also works behind a proxy that adds a prefix.
   *
   * @default 'locks'
   */
  readonly path?: string;
  /**
   * The guard or guards that control access to the page. If a global guard or a proxy already admits only operators,
   * pass `{ canActivate: () => true }`. A guard that admits every signed-in user is not enough.
   *
   * Browsers send cookies and Basic credentials automatically, but not bearer tokens. The log of a release names the
   * `username`, `email`, `name`, `sub` or `id` of `request.user`, if the guard sets it.
   */
  readonly guard: InspectorGuard | readonly InspectorGuard[];
  /** The modules that export the guard's dependencies. */
  readonly imports?: ModuleMetadata['imports'];
}

/**
 * The options of `LockInspectorModule.forRootAsync()`. Set `useFactory` to a function that returns the
 * {@link LockInspectorOptions}, or `useClass` or `useExisting` to a class whose `createLockInspectorOptions()` does.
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

/** @throws LockOptionsError when an option is unknown or invalid */
export function readInspectorOptions(options: unknown): InspectorSettings {
  return readOptions({ callSite: CALL_SITE, example: "{ path: '/locks', guard: OperatorGuard }" }, RULES, options);
}

export function readPath(path: unknown): string {
  const name = rules.text("a path of letters, digits, '-', '_' and '/', as in '/locks'", /^\/?[\w-]+(\/[\w-]+)*\/?$/);
  return name(path, 'path', CALL_SITE).replace(/^\/|\/$/g, '');
}

/** @throws LockOptionsError unless `guard` is a guard, or a non-empty list of them */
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
