import { setTimeout } from 'node:timers/promises';

const POLL_INTERVAL_MS = 20;

type Nothing = false | 0 | null | undefined;

/** Polls until `find` returns something, and returns that. */
export async function waitFor<T>(
  { signal }: { readonly signal: AbortSignal },
  find: () => T | Nothing | Promise<T | Nothing>,
): Promise<T> {
  for (;;) {
    const found = await find();
    if (found) return found;
    await setTimeout(POLL_INTERVAL_MS, undefined, { signal });
  }
}
