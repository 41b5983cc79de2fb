/** Applies a decorator to a method, as TypeScript does. */
export function decorate({ prototype }, method, decorator) {
  const descriptor = Object.getOwnPropertyDescriptor(prototype, method);
  Object.defineProperty(prototype, method, Reflect.decorate([decorator], prototype, method, descriptor));
}
