import { types } from 'node:util';
import { Subscription, type Observable } from 'rxjs';
import { onAbort } from '../../utils/cancellation.js';
import { isObservableInstance } from '../method-decorator.js';

/**
 * Runs an Observable or a generator, which would otherwise never start, until `signal` aborts. Any other result is left
 * alone: reading a `Readable` would take data from its consumer.
 */
export async function consume(result: unknown, signal?: AbortSignal): Promise<void> {
  if (signal?.aborted) return;
  if (isObservableInstance(result)) return subscribe(result, signal);
  if (!types.isGeneratorObject(result)) return;
  for await (const _ of result as AsyncIterable<unknown> | Iterable<unknown>) if (signal?.aborted) return;
}

/** With `takeUntil()`, an error of the teardown would be an uncaught exception. */
async function subscribe(source: Observable<unknown>, signal: AbortSignal | undefined): Promise<void> {
  const subscription = new Subscription();
  try {
    await new Promise<void>((resolve, reject) => {
      if (signal !== undefined) subscription.add(onAbort(signal, resolve));
      subscription.add(source.subscribe({ error: reject, complete: resolve }));
    });
  } finally {
    subscription.unsubscribe();
  }
}
