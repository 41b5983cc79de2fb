/** What a call gives; where it throws at once, a rejection like any other. */
export function attempt<P extends Promise<unknown> | undefined>(call: () => P): P {
  try {
    return call();
  } catch (error) {
    return Promise.reject(error) as P;
  }
}
