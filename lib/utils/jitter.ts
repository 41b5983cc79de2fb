/** Varies `delay` by up to 25 %, so that processes that started together do not poll together. */
export function jitter(delay: number): number {
  return delay * (0.75 + Math.random() / 2);
}
