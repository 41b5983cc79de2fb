/** Runs `call` and converts a synchronous throw into a rejected promise. */
export function attempt<P extends Promise<unknown> | undefined>(call: () => P): P {
  try {
    return call();
  } catch (error) {
    return Promise.reject(error) as P;
  }
}
