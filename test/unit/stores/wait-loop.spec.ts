import { getEventListeners } from 'node:events';
import { describe, expect, it } from '@jest/globals';
import type { AcquireRequest, StoreHold } from '../../../lib/core/contract/index.js';
import { waitLoop, type Attempt } from '../../../lib/stores/common/wait-loop.js';
import { WakeSignal } from '../../../lib/utils/wake-signal.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const hold = { owner: 'me', release: async () => true } as StoreHold;
const won = { acquired: true, hold };
const refused = (retryIn: number) => ({ holder: { label: 'other' }, retryIn });

/** Starts a wait, and records its status reports. */
class Wait {
  readonly heard: unknown[] = [];
  readonly deleted: boolean[] = [];
  wakeSignal = new WakeSignal();
  readonly result: ReturnType<typeof waitLoop>;

  constructor(attempt: Attempt, request: Partial<AcquireRequest> = { signal: never }) {
    const onStatus = (status: unknown) => void this.heard.push(status);
    const waiters = {
      add: (_: unknown, wakeSignal: WakeSignal) => (this.wakeSignal = wakeSignal),
      delete: (_request: unknown, _wakeSignal: unknown, failed: boolean) => this.deleted.push(failed),
    };
    this.result = waitLoop({ ...request, onStatus } as AcquireRequest, waiters, attempt);
  }
}

describe('the wait loop', () => {
  it('retries when the poll is due, and reports the holder in the meantime', async () => {
    let tries = 0;
    const start = performance.now();
    const wait = new Wait(async () => ((tries += 1) < 3 ? refused(20) : hold));
    expect(await wait.result).toEqual(won);
    expect(tries).toBe(3);
    expect(performance.now() - start).toBe(40);
    const contended = { kind: 'contended', holder: { label: 'other' } };
    expect(wait.heard).toEqual([contended, contended]);
    expect(wait.deleted).toEqual([false]);
  });

  it('retries immediately when notified, even during an attempt', async () => {
    const start = performance.now();
    let tries = 0;
    const wait: Wait = new Wait(async () => {
      await Promise.resolve();
      tries += 1;
      if (tries === 1) wait.wakeSignal.notify();
      if (tries === 2) setTimeout(() => wait.wakeSignal.notify(), 20);
      return tries < 3 ? refused(60_000) : hold;
    });
    expect(await wait.result).toEqual(won);
    expect(performance.now() - start).toBe(20);
  });

  it('waits before retrying if the first attempt was already refused', async () => {
    let tries = 0;
    const request = { signal: never, onStatus: () => undefined } as unknown as AcquireRequest;
    const waiters = { add: () => undefined, delete: () => undefined };
    const attempt = async () => ((tries += 1), hold);
    const start = performance.now();
    expect(await waitLoop(request, waiters, attempt, refused(20))).toEqual(won);
    expect(performance.now() - start).toBe(20);
    expect(tries).toBe(1);
  });

  it('rejects on an abort, a failed wake signal or a failed attempt', async () => {
    const start = performance.now();
    const attempt = async () => refused(60_000);
    const abort = new AbortController();
    const aborted = new Wait(attempt, { signal: abort.signal });
    setTimeout(() => abort.abort('enough'), 10);
    await expect(aborted.result).rejects.toBe('enough');
    const broken = new Wait(attempt);
    setTimeout(() => broken.wakeSignal.fail('closed'), 10);
    await expect(broken.result).rejects.toBe('closed');
    await expect(broken.wakeSignal.sleep(60_000, never)).rejects.toBe('closed');
    const failing = new Wait(() => Promise.reject(new Error('no')));
    await expect(failing.result).rejects.toThrow('no');
    expect([aborted, broken, failing].map(({ deleted }) => deleted)).toEqual([[true], [true], [true]]);
    expect(performance.now() - start).toBe(20);
  });

  it('makes one attempt if already aborted', async () => {
    let tries = 0;
    const wait = new Wait(async () => refused((tries += 1)), { signal: AbortSignal.abort('late') });
    await expect(wait.result).rejects.toBe('late');
    expect(tries).toBe(1);
  });

  it('leaves no listener behind on the signal', async () => {
    const { signal } = new AbortController();
    await new WakeSignal().sleep(5, signal);
    const wakeSignal = new WakeSignal();
    setTimeout(() => wakeSignal.notify(), 5);
    await wakeSignal.sleep(1_000, signal);
    expect(getEventListeners(signal, 'abort')).toEqual([]);
  });
});
