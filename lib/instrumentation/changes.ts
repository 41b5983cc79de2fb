// Records what the instrumentation changes in other packages, so that it can be undone.

/** The changes of a process, from the first installation until the last removal. The applications share the drivers. */
export class Changes {
  /** `undefined` while nothing is installed. */
  static current: Changes | undefined;
  static #installations = 0;

  /** The wrappers that it has created. */
  readonly wrappers = new WeakSet<object>();
  /** Weak, because one application can stay open while many others come and go, as in tests. */
  readonly #targets: WeakRef<object>[] = [];
  readonly #restorers = new WeakMap<object, (() => void)[]>();
  #isRecording = false;

  static retain(): Changes {
    Changes.#installations += 1;
    return (Changes.current ??= new Changes());
  }

  /** Postpones the end of the current changes until the returned function is called. */
  static keep(): () => void {
    const changes = Changes.retain();
    return () => changes.release();
  }

  /** A wrapper that could not be removed must only pass its calls on once this is `false`. */
  get isActive(): boolean {
    return Changes.current === this;
  }

  /** The last release restores each recorded member, unless somebody has replaced it since. */
  release(): void {
    if ((Changes.#installations -= 1) > 0) return;
    Changes.current = undefined;
    for (const target of this.#targets.splice(0).flatMap((each) => each.deref() ?? []))
      for (const restore of this.#restorers.get(target)?.toReversed() ?? []) restore();
  }

  /**
   * Records the members that `change` replaces. Those of the objects that a library creates later are not recorded,
   * because there can be one for each query.
   */
  record(change: () => void): void {
    const wasRecording = this.#isRecording;
    this.#isRecording = true;
    try {
      change();
    } finally {
      this.#isRecording = wasRecording;
    }
  }

  replace(target: object, name: string, member: { readonly value?: unknown; readonly get?: () => unknown }): void {
    const original = this.#isRecording ? Reflect.getOwnPropertyDescriptor(target, name) : undefined;
    Reflect.defineProperty(target, name, { ...member, ...(!member.get && { writable: true }), configurable: true });
    if (!this.#isRecording) return;
    if (!this.#restorers.has(target)) this.#targets.push(new WeakRef(target));
    this.#restorers.getOrInsert(target, []).push(() => {
      const now = Reflect.getOwnPropertyDescriptor(target, name);
      if (now?.value !== member.value || now?.get !== member.get) return;
      if (original) Reflect.defineProperty(target, name, original);
      else Reflect.deleteProperty(target, name);
    });
  }
}
