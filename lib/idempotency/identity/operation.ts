// Keeps the records of two methods apart.
import { NameTemplate, type MethodInfo } from '../../core/keys/index.js';
import { optionError } from '../../core/options/index.js';
import { show, showKey } from '../../utils/show.js';

export type KeyFunction = (...args: never[]) => string;

export interface Operation {
  readonly name: NameTemplate;
  readonly shared: boolean;
  readonly callSite: string;
}

/** Bounds the memory of an application whose names contain a tenant. Further names are not checked. */
const MAX_NAMES = 10_000;

/**
 * Remembers which method of which class uses each name. The start-up registers those that it can see, and each call its
 * own, which covers lazily loaded modules, `super` calls and request-scoped objects.
 */
export class OperationNames {
  readonly #users = new Map<
    string,
    { readonly operation: Operation; readonly type: { readonly name: string }; readonly module: string | undefined }
  >();

  get names(): string[] {
    return [...this.#users.keys()];
  }

  /** @param module set only at start-up, because a call cannot tell a second instance from a request-scoped one */
  use(name: string, operation: Operation, instance: object, module?: string): void {
    const type = (Reflect.getPrototypeOf(instance) ?? instance).constructor;
    const other = this.#users.get(name);
    const isSameMethod = other?.operation === operation && other.type === type;
    if (isSameMethod && module === undefined) return;
    // The name is new, or only a call from onModuleInit() has used it before the start-up check.
    if (other === undefined || (isSameMethod && other.module === undefined)) {
      if (this.#users.size < MAX_NAMES) this.#users.set(name, { operation, type, module });
      return;
    }
    if (other.operation.shared && operation.shared) return;
    const users = isSameMethod ? `${other.module} and ${module}` : `${other.type.name} and ${type.name}`;
    const problem =
      other.operation === operation
        ? `the method is provided twice, by ${users}, so one instance would return the result of the other. Provide it ` +
          "once, or add the property that distinguishes the instances, as in 'sync:<this.region>', to its name, or to its template if it has no name. " +
          'A new name starts without records. If only one of them is to run, set shared: true'
        : `it has the same key or name as ${other.operation.callSite}, so one would return the result of the other. ` +
          'Give the newer one its own, because a new name starts without records. If only one of them is to run, set shared: true on both';
    throw optionError(operation.callSite, problem);
  }
}

/** Never uses the name of the class, which can change while its records are retained. */
export function operationName(key: string | KeyFunction, given: string | undefined, callSite: string): NameTemplate {
  if (given !== undefined) {
    if (!NameTemplate.dependsOnCall(given)) return new NameTemplate(given, callSite);
    throw optionError(
      callSite,
      `name is ${show(given)}, but can have only <this.…> placeholders. Put arguments into the key`,
    );
  }
  const advice = 'so it could be that of another method or application, and this method would be skipped.';
  if (typeof key !== 'string')
    throw optionError(
      callSite,
      `the key function does not name the operation, ${advice} Add a name, as in { name: 'send-receipt' }`,
    );
  const name = NameTemplate.withoutCall(key);
  if (/[\p{L}\p{N}]/u.test(name)) return new NameTemplate(name, callSite);
  throw optionError(
    callSite,
    `the key does not name the operation, ${advice} Add a prefix, as in ${showKey(`send-receipt:${key}`)}`,
  );
}

export function nameAdvice(key: string | KeyFunction, given: string | undefined): string | undefined {
  if (typeof key !== 'string' || given !== undefined) return undefined;
  return `, and add { name: ${showKey(NameTemplate.withoutCall(key))} }, which keeps the records`;
}

export function refuseConstantKey(
  key: string | KeyFunction,
  { method, arity = method.length, callSite }: MethodInfo,
): void {
  if (typeof key !== 'string' || NameTemplate.dependsOnCall(key) || arity === 0) return;
  throw optionError(
    callSite,
    'the key has no <…> that depends on the call, so all calls would get the first result. Name the argument that identifies a call, or use a key function',
  );
}

/** Behind a queue that requests share, the async context of a service can be that of another user's request. */
export function contextInServiceError(callSite: string): Error {
  return optionError(
    callSite,
    "the key has <ctx.…>, but the method is not a handler, so it could read another user's request, and replay their result. " +
      "Pass the value as an argument, as in 'claim:<userId>:<campaign>' for 'claim:<ctx.user.id>:<campaign>', which keeps the records",
  );
}
