// Wraps the methods of one object, without changing its class.
import { types } from 'node:util';
import { fieldOf, hasMembers } from '../utils/members.js';
import { isThenable } from '../utils/thenable.js';
import { Changes } from './changes.js';

export type Args = readonly unknown[];
/** Runs in place of a method. `method` calls the original, on the same `self`. */
export type Around = (method: (args: Args) => unknown, args: Args, self: unknown) => unknown;

type Method = (...args: Args) => unknown;

/** Skips the methods that are missing, or already wrapped. */
export function wrap(target: unknown, names: readonly string[], around: Around): void {
  const changes = Changes.current;
  if (changes === undefined || !hasMembers(target)) return;
  for (const name of names) {
    const method = methodOf(target, name);
    if (method === undefined || changes.wrappers.has(method)) continue;
    // A test can spy on the prototype later.
    const owner = Object.hasOwn(target, name) ? null : Reflect.getPrototypeOf(target);
    // The Proxy keeps the members of a mock function.
    const value = new Proxy(method, {
      apply(_, self: unknown, args: Args) {
        const original = (given: Args): unknown => Reflect.apply(methodOf(owner, name) ?? method, self, given);
        return changes.isActive ? around(original, args, self) : original(args);
      },
    });
    changes.wrappers.add(value);
    changes.replace(target, name, { value });
  }
}

/** Calls `before` at each read of an own getter of `target`. */
export function wrapGetter(target: object, name: string, before: (self: object) => void): void {
  const [changes, original] = [Changes.current, Reflect.getOwnPropertyDescriptor(target, name)];
  changes?.replace(target, name, {
    get(this: object): unknown {
      if (changes.isActive) before(this);
      return original?.get?.call(this);
    },
  });
}

/** Puts a wrapper that the caller has built in place of a method. */
export function replaceMethod(target: object, name: string, wrapper: object): void {
  Changes.current?.replace(target, name, { value: wrapper });
}

/** Wraps methods that return, or resolve to, an object whose own methods must be wrapped. */
export function derive(
  target: unknown,
  names: readonly string[],
  wrapResult: (result: unknown, args: Args) => void,
): void {
  wrap(target, names, (method, args) => {
    const onResult = (result: unknown): unknown => {
      wrapResult(result, args);
      return result;
    };
    const result = method(args);
    return types.isPromise(result) ? result.then(onResult) : onResult(result);
  });
}

/**
 * Returns what a method has returned, but lets it settle as `outcome` does. It can be more than a promise: that of Knex
 * is an emitter, and that of postgres.js can be cancelled.
 */
export function settlingAs(returned: unknown, outcome: unknown): unknown {
  const isPlain =
    !isThenable(returned) || (types.isPromise(returned) && Object.getOwnPropertyNames(returned).length === 0);
  if (isPlain || !types.isPromise(outcome)) return outcome;
  return new Proxy(returned, {
    get(target, name, proxy: unknown): unknown {
      if (name === 'then' || name === 'catch' || name === 'finally') return outcome[name].bind(outcome);
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== 'function' || name === 'constructor') return member;
      // A chain of calls must not end at the original, whose caller would leave `outcome` unhandled.
      return (...args: Args): unknown => {
        const result: unknown = Reflect.apply(member, target, args);
        return result === target ? proxy : result;
      };
    },
  });
}

/** Wraps the callback among the arguments. The Proxy keeps its name, which nestjs-cls logs. */
export function withCallback(args: Args, around: (callback: () => unknown, given: Args) => unknown): Args {
  const apply = (callback: Method, self: unknown, given: Args) =>
    around(() => Reflect.apply(callback, self, given), given);
  return args.map((arg) => (typeof arg === 'function' ? new Proxy(arg as Method, { apply }) : arg));
}

/** Bypasses the Proxy of Nest's `instrument` option, which would bind the method to its object. */
function methodOf(target: object | null, name: string): Method | undefined {
  if (target === null) return undefined;
  const method = fieldOf(target, name);
  return typeof method === 'function' ? (method as Method) : methodOf(Reflect.getPrototypeOf(target), name);
}
