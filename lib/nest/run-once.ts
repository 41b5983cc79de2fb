/**
 * Makes a lifecycle hook run once for each instance. Later calls receive the first result.
 *
 * Nest 10 and 11 run the hooks of the start-up twice in `microservice.init()`. Every version does so for a testing
 * module that is initialized as well as its application.
 */
export function RunOnce(): MethodDecorator {
  return (_target, _name, descriptor: PropertyDescriptor) => {
    const hook = descriptor.value as (this: object) => unknown;
    const results = new WeakMap<object, unknown>();
    descriptor.value = function (this: object): unknown {
      return results.getOrInsertComputed(this, () => hook.call(this));
    };
  };
}
