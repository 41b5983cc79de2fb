import { LockOptionsError } from '../../core/errors/index.js';
import { lockRulesExcept, readOptions, rules, type RulesFor } from '../../core/options/index.js';
import type { DistributedLockOptions } from './distributed-lock.decorator.js';
import type { Method } from './locked-method.js';

const RULES = {
  ...lockRulesExcept('signal'),
  condition: rules.optional(rules.func("a function of the method's arguments")),
  returns: rules.optional(rules.oneOf('promise', 'observable', 'asyncIterable')),
  endless: rules.optional(rules.bool),
  abortOnDisconnect: rules.optional(rules.bool),
} satisfies RulesFor<DistributedLockOptions>;

/**
 * Rejects a decorator written without parentheses. It would receive the class prototype as its first argument, and do
 * nothing.
 */
export function refuseBareUse(use: string, first: unknown): void {
  if (typeof first !== 'object' || first === null || !Object.hasOwn(first, 'constructor')) return;
  throw new LockOptionsError(
    `A method of ${first.constructor.name} has the decorator without parentheses. Write ${use}.`,
  );
}

/**
 * Returns the method that a decorator is applied to.
 *
 * @param use the decorator as written in the source
 * @throws LockOptionsError if the target is not an instance method
 */
export function decoratedMethod(
  use: string,
  target: object,
  name: string | symbol | undefined,
  descriptor: unknown,
): Method {
  const fix = 'Put it on a method of a class that Nest creates.';
  if (typeof name === 'object') {
    throw new LockOptionsError(
      `${use} was compiled as a standard decorator. Nest needs "experimentalDecorators": true in tsconfig.json.`,
    );
  }
  if (name === undefined) throw new LockOptionsError(`${use} is on the class ${(target as Method).name}. ${fix}`);
  const owner = typeof target === 'function' ? (target as Method).name : target.constructor.name;
  const where = `${use} is on ${owner}.${String(name)}`;
  if (typeof descriptor === 'number') throw new LockOptionsError(`${where}, on a parameter. ${fix}`);
  if (typeof target === 'function') throw new LockOptionsError(`${where}, which is static. ${fix}`);
  if (descriptor === undefined) throw new LockOptionsError(`${where}, which is a property. ${fix}`);
  const { get, set, value } = descriptor as { get?: unknown; set?: unknown; value?: unknown };
  if (get !== undefined || set !== undefined) throw new LockOptionsError(`${where}, which is an accessor. ${fix}`);
  if (typeof value !== 'function') throw new LockOptionsError(`${where}, which is not a method. ${fix}`);
  return value as Method;
}

/** @throws LockOptionsError that names the option, its value and what is allowed */
export function checkDecoratorOptions(options: unknown, place: string): DistributedLockOptions {
  readOptions({ place, example: "{ wait: '5s' }" }, RULES, options);
  return options as DistributedLockOptions;
}
