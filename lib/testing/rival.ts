import { EXCLUSIVE } from '../core/contract/index.js';
import { ownerToken } from '../core/engine/owner-token.js';
import type { MemoryStore } from '../stores/memory/memory-store.js';

/** A simulated owner that holds a key until the test releases it. Disposable: `using rival = locks.contend(key)`. */
export interface Rival extends Disposable {
  readonly key: string;
  /** Resolves when the code under test first finds the key held by this rival, and either fails or starts to wait. */
  met(): Promise<void>;
  /** Releases the key to the next waiter. Later calls have no effect. */
  release(): void;
}

export interface MeetableRival extends Rival {
  /** Resolves the promise that `met()` returns. */
  meet(): void;
}

/** @param onReleased called once, before the key is free */
export function rivalFor(key: string, label: string, memory: MemoryStore, onReleased: () => void): MeetableRival {
  const owner = ownerToken();
  let meet!: () => void;
  const met = new Promise<void>((resolve) => (meet = resolve));
  let released = false;
  const release = (): void => {
    if (released) return;
    released = true;
    onReleased();
    void memory.abandon(key, owner);
  };
  // No need to await: the memory store grants a free key synchronously.
  void memory.acquire({
    ...{ key, owner, label, mode: EXCLUSIVE, ttl: Infinity, wait: false },
    signal: new AbortController().signal,
    onStatus: () => undefined,
  });
  return { key, met: () => met, meet, release, [Symbol.dispose]: release };
}
