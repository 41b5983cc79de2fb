import type { Message } from '../harness/cluster.js';

export function tellHarness(message: Message): void {
  // The callback ignores the error of a channel that the harness has closed.
  process.send?.(message, () => undefined);
}
