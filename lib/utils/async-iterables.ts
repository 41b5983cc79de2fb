import type { AsyncResource } from 'node:async_hooks';
import { unlessAborted } from './cancellation.js';

export function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return Symbol.asyncIterator in (Object(value) as object);
}

/** Creates and runs an iterable in the async context of `resource`. */
export function boundTo(resource: AsyncResource, source: () => AsyncIterable<unknown>): AsyncIterable<unknown> {
  const iterator = resource.runInAsyncScope(() => source()[Symbol.asyncIterator]());
  return {
    [Symbol.asyncIterator]: () => ({
      next: (value: unknown) => resource.runInAsyncScope(() => iterator.next(value)),
      return: (value?: unknown) => resource.runInAsyncScope(() => returnFrom(iterator, value)),
      throw: (error: unknown) => resource.runInAsyncScope(() => throwInto(iterator, error)),
    }),
  };
}

/** Ends an iterable as soon as `signal` aborts, without waiting for its next value. */
export function endingWith(
  signal: AbortSignal,
  source: AsyncIterable<unknown>,
  onLateError: (error: unknown) => void,
): AsyncIterable<unknown> {
  const iterator = source[Symbol.asyncIterator]();
  async function next(value: unknown): Promise<IteratorResult<unknown>> {
    const step = signal.aborted ? undefined : iterator.next(value);
    await unlessAborted(Promise.resolve(step), signal).catch(() => undefined);
    if (step !== undefined && !signal.aborted) return step;
    // Not awaited, because a generator queues return() behind its step.
    Promise.all([step, returnFrom(iterator)]).catch(onLateError);
    return { done: true, value: undefined };
  }
  return {
    [Symbol.asyncIterator]: () => ({
      next,
      return: (value?: unknown) => returnFrom(iterator, value),
      throw: (error: unknown) => throwInto(iterator, error),
    }),
  };
}

async function returnFrom(iterator: AsyncIterator<unknown>, value?: unknown): Promise<IteratorResult<unknown>> {
  return (await iterator.return?.(value)) ?? { done: true, value };
}

async function throwInto(iterator: AsyncIterator<unknown>, error: unknown): Promise<IteratorResult<unknown>> {
  if (iterator.throw) return iterator.throw(error);
  await iterator.return?.();
  throw error;
}
