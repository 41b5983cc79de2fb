/** The range of an exponential backoff, in ms. */
interface BackoffRange {
  readonly initial: number;
  readonly max: number;
}

/**
 * Returns the delay in ms before the next attempt. It doubles with each retry up to `max`, and has {@link jitter}.
 *
 * @param retries the number of earlier delays since the last success
 */
export function backoff(retries: number, { initial, max }: BackoffRange): number {
  return jitter(Math.min(initial * 2 ** retries, max));
}

/** Varies `delay` by up to 25 %, so that processes that started together do not poll together. */
export function jitter(delay: number): number {
  return delay * (0.75 + Math.random() / 2);
}
