/**
 * Makes a lifecycle hook run once for each instance. Nest 10 and 11 run the start-up hooks twice in
 * `microservice.init()`, and every version does if both a testing module and its application are initialized.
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
