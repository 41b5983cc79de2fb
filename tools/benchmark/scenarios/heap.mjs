import { request, startWorker, stopWorker } from '../support/worker.mjs';

/** A scenario that measures the heap of a held lock, and of a call that waits for one. */
export async function heap(contestant, context) {
  const worker = startWorker(new URL('heap.worker.mjs', import.meta.url));
  await request(worker, 'open', { contestant, context });
  const turn = () => request(worker, 'measure');
  return { warmUp: turn, phases: [turn], stop: () => stopWorker(worker) };
}
