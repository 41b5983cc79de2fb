interface BackoffRange {
  readonly initial: number;
  readonly max: number;
}

/** Returns an exponential delay with {@link jitter}, in ms. */
export function backoff(retries: number, { initial, max }: BackoffRange): number {
  return jitter(Math.min(initial * 2 ** retries, max));
}

/** Varies `delay` by up to 25 %, so that processes that started together do not poll together. */
export function jitter(delay: number): number {
  return delay * (0.75 + Math.random() / 2);
}
