const INTERVAL = 60_000;
const INTERVAL_WHILE_MORE = 1_000;

/** Sweeps with calls, at most once a minute, so that an idle process does nothing. Never rejects. */
export class Sweeper {
  #next = 0;

  constructor(private readonly sweep: () => Promise<boolean>) {}

  maybeSweep(): void {
    const now = performance.now();
    if (now < this.#next) return;
    this.#next = now + INTERVAL;
    this.sweep().then(
      (more) => {
        if (more) this.#next = performance.now() + INTERVAL_WHILE_MORE;
      },
      // A later call sweeps, and a caller that needs the server receives the error.
      () => undefined,
    );
  }
}
