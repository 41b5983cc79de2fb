// The private API of `@nestjs/schedule`. It is matched by structure, because the package is optional.
import 'reflect-metadata';
import type { DiscoveryService } from '@nestjs/core';
import { optionError, rules } from '../../core/options/index.js';
import { MAX_TIMEOUT_MS } from '../../utils/clock.js';
import { show } from '../../utils/show.js';
import type { CronJobLike } from '../timetable/cron-internals.js';

const CRON_OPTIONS = 'SCHEDULE_CRON_OPTIONS';
const TIMER_OPTIONS = { interval: 'SCHEDULE_INTERVAL_OPTIONS', timeout: 'SCHEDULE_TIMEOUT_OPTIONS' } as const;
const NAME = 'SCHEDULER_NAME';
const TYPE = 'SCHEDULER_TYPE';
/** The values of `SchedulerType`. */
const TYPES: Readonly<Record<number, DeclaredSchedule['type']>> = { 1: 'cron', 2: 'timeout', 3: 'interval' };

export interface CronOptions {
  readonly cronTime: string | object;
  readonly name?: string;
  readonly timeZone?: string;
  readonly utcOffset?: number;
  readonly initialDelay?: number;
  readonly disabled?: boolean;
}

export interface SchedulerRegistry {
  doesExist(type: 'cron' | 'interval' | 'timeout', name: string): boolean;
  getCronJob(name: string): CronJobLike;
}

type DeclaredSchedule =
  | { readonly type: 'cron'; readonly name: string; readonly options: CronOptions }
  | { readonly type: 'interval' | 'timeout'; readonly name: string; readonly delay: number };

/** `mocked`: a test has replaced the scheduler. */
export type SchedulerState = 'present' | 'missing' | 'mocked';

interface ScheduleExplorer {
  lookupSchedulers: (instance: object, name: string) => void;
}

/**
 * One metadata key suffices, so that a job whose other metadata has changed fails the start-up instead of counting as
 * unscheduled.
 */
export function isScheduled(method: object): boolean {
  return [TYPE, NAME, CRON_OPTIONS, ...Object.values(TIMER_OPTIONS)].some((key) => Reflect.hasMetadata(key, method));
}

export function isRepeated(method: object): boolean {
  return [CRON_OPTIONS, TIMER_OPTIONS.interval].some((key) => Reflect.hasMetadata(key, method));
}

/** Refuses a delay that Node would replace with 1 ms, because each call is a request to the store. */
export function checkTimer(method: object, label: string): void {
  for (const [decorator, key, min, effect] of [
    ['@Interval()', TIMER_OPTIONS.interval, 1, 'every millisecond'],
    ['@Timeout()', TIMER_OPTIONS.timeout, -Infinity, 'at once'],
  ] as const) {
    const options = Reflect.getMetadata(key, method) as { readonly timeout: unknown } | undefined;
    const delay = Number(options?.timeout);
    if (options === undefined || (delay >= min && delay <= MAX_TIMEOUT_MS)) continue;
    const fix =
      delay > MAX_TIMEOUT_MS
        ? `A timer lasts at most ${MAX_TIMEOUT_MS} ms (24 days). For more, use @Cron()`
        : 'Pass a positive number of milliseconds. If it comes from the environment, set it before the class is imported';
    throw optionError(
      `${decorator} on ${label}`,
      `the delay is ${show(options.timeout)}, so Node would call the method ${effect}. ${fix}`,
    );
  }
}

/**
 * Copies a method's metadata to its replacement, and returns its schedule if that is understood. An unnamed schedule
 * gets `defaultName`, for the registry. `@nestjs/observe` groups runs by that name, so it must not be random.
 */
export function copySchedule(method: object, replacement: object, defaultName: string): DeclaredSchedule | undefined {
  const metadata = (key: unknown): unknown => Reflect.getMetadata(key, method);
  for (const key of Reflect.getMetadataKeys(method) as unknown[])
    Reflect.defineMetadata(key, metadata(key), replacement);
  const type = TYPES[metadata(TYPE) as number];
  if (type === undefined) return undefined;
  if (type === 'cron') {
    const options = metadata(CRON_OPTIONS) as CronOptions | undefined;
    if (options === undefined) return undefined;
    const name = options.name || defaultName;
    Reflect.defineMetadata(CRON_OPTIONS, { ...options, name }, replacement);
    return { type, name, options };
  }
  const options = metadata(TIMER_OPTIONS[type]) as { readonly timeout: number } | undefined;
  if (options === undefined) return undefined;
  const name = (metadata(NAME) as string | undefined) ?? defaultName;
  Reflect.defineMetadata(NAME, name, replacement);
  return { type, name, delay: Math.max(1, options.timeout) };
}

/**
 * Lets `replace` substitute the function that the scheduler receives for a method. The scheduler has no hook for this,
 * so its explorer is patched, which must precede `onModuleInit`.
 */
export function replaceScheduledMethods(
  discovery: DiscoveryService,
  replace: (instance: object, name: string, registry: SchedulerRegistry) => object | undefined,
): SchedulerState {
  const providersWith = (...methods: string[]) =>
    discovery
      .getProviders()
      .filter(
        ({ token }) => rules.methodsMissing((Object(token) as { prototype?: unknown }).prototype, methods).length === 0,
      );
  const registries = providersWith('addCronJob', 'getCronJob', 'doesExist', 'addTimeout');
  const explorers = providersWith('explore', 'lookupSchedulers');
  // A test can provide a registry without a scheduler.
  if (explorers.length === 0 && !registries.some(({ host }) => host?.name === 'ScheduleModule')) return 'missing';

  for (const { instance, host, token } of explorers) {
    if (!(instance instanceof (token as new () => unknown))) return 'mocked';
    const explorer = instance as ScheduleExplorer;
    // Each ScheduleModule.forRoot() can have an explorer and a registry of its own.
    const registry = registries.find((provider) => provider.host === host)?.instance as SchedulerRegistry;
    const lookup = explorer.lookupSchedulers.bind(explorer);
    explorer.lookupSchedulers = (provider, name) => {
      const value = replace(provider, name, registry);
      lookup(value ? (Object.create(provider, { [name]: { value } }) as object) : provider, name);
    };
  }
  return 'present';
}
