import { KeyMap } from '../../../utils/key-map.js';
import type { Backend } from '../backend/backend.js';
import type { EngineContext } from '../holding/engine-context.js';
import { KeyQueue } from './key-queue.js';

/** The queue of each key that this process holds or waits for. An idle queue removes itself. */
export class KeyQueues {
  readonly #byBackend = new Map<Backend, KeyMap<KeyQueue>>();

  constructor(private readonly context: EngineContext) {}

  /** Must be called before the first use of a backend. */
  register(backend: Backend): void {
    const queues = new KeyMap<KeyQueue>();
    this.#byBackend.set(backend, queues);
    backend.store.onEviction = (key) => queues.get(key)?.onForceRelease([]);
  }

  get(backend: Backend, key: string): KeyQueue | undefined {
    return this.#queuesOf(backend).get(key);
  }

  getOrCreate(backend: Backend, key: string): KeyQueue {
    return this.get(backend, key) ?? this.#create(backend, key);
  }

  all(): KeyQueue[] {
    return [...this.#byBackend.values()].flatMap((queues) => queues.values());
  }

  #create(backend: Backend, key: string): KeyQueue {
    const queues = this.#queuesOf(backend);
    const queue = new KeyQueue(this.context, backend, key, () => {
      if (queues.get(key) === queue) queues.delete(key);
    });
    queues.set(key, queue);
    return queue;
  }

  #queuesOf(backend: Backend): KeyMap<KeyQueue> {
    return this.#byBackend.get(backend) as KeyMap<KeyQueue>;
  }
}
