import { EXCLUSIVE } from '../core/contract/index.js';
import { ownerToken } from '../core/engine/owner-token.js';
import type { MemoryStore } from '../stores/memory/memory.store.js';

/** Another owner that holds a key until the test releases it. Disposable: `using rival = locks.contend(key)`. */
export interface Rival extends Disposable {
  readonly key: string;
  /** Resolves when the code under test was refused by this rival, or began to wait for it: of several callers of a process, the first. */
  met(): Promise<void>;
  /** Releases the key: the next waiter has it at once. Calling it again does nothing. */
  release(): void;
}

export interface MeetableRival extends Rival {
  /** The code under test has come across this rival. */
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
  // The memory store grants a free key before it returns.
  void memory.acquire({
    ...{ key, owner, label, mode: EXCLUSIVE, ttl: Infinity, wait: false },
    signal: new AbortController().signal,
    onStatus: () => undefined,
  });
  return { key, met: () => met, meet, release, [Symbol.dispose]: release };
}
