// The events that would end the process at once, unless the application handles them.
import cluster from 'node:cluster';
import { isatty } from 'node:tty';

type StopSignal = 'SIGTERM' | 'SIGINT';

/** A signal to a process group arrives twice, if a parent such as npm passes it on. */
const ECHO_MS = 100;

export interface StopHandler {
  /** Called in place of the end of the process. It must lead to {@link StopSignals.endProcess}. */
  onStop(): void;
  onSecondSignal(): void;
  /** Called instead of `onStop` in process 1, which the kernel protects from a signal that it does not handle. */
  onIgnoredSignal(): void;
}

export class StopSignals {
  readonly #listeners = new Map(stopSignals().map((signal) => [signal, () => this.#onSignal(signal)]));
  #first: { readonly signal: StopSignal; readonly arrivedAt: number } | undefined;
  #isStopping = false;

  constructor(private readonly handler: StopHandler) {
    // Prepended, so that it can count a listener from once(), which is removed when it is called.
    for (const [signal, listener] of this.#listeners) process.prependListener(signal, listener);
    cluster.worker?.on('disconnect', this.#onDisconnect);
  }

  close(): void {
    for (const signal of this.#listeners.keys()) this.#leave(signal);
    cluster.worker?.off('disconnect', this.#onDisconnect);
  }

  /** Ends the process as it would have ended without the listeners. */
  endProcess(): void {
    this.close();
    if (this.#first === undefined) process.exit(0);
    const { signal } = this.#first;
    // Gives signal-exit its turn.
    if (!this.#isHandled(signal)) process.emit(signal, signal);
    // A listener that was added after the signal must not keep the process alive.
    process.removeAllListeners(signal).kill(process.pid, signal);
  }

  #onSignal(signal: StopSignal): void {
    const isHandled = this.#isHandled(signal);
    if (isHandled || process.pid === 1) {
      // The other listeners may count each other, so this one leaves before they run.
      this.#leave(signal);
      if (!isHandled) this.handler.onIgnoredSignal();
    } else if (this.#first === undefined) {
      this.#first = { signal, arrivedAt: performance.now() };
      this.#stop();
    } else if (performance.now() - this.#first.arrivedAt > ECHO_MS) this.handler.onSecondSignal();
  }

  /** Node.js ends a worker as soon as its primary has ended, as when systemd signals all processes of a service. */
  readonly #onDisconnect = (): void => {
    const { worker } = cluster;
    if (worker === undefined || worker.exitedAfterDisconnect) return;
    worker.exitedAfterDisconnect = true;
    this.#stop();
  };

  #stop(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    // Closing a server sends a message to the primary, which may have ended unnoticed.
    cluster.worker?.on('error', () => undefined);
    this.handler.onStop();
  }

  #leave(signal: StopSignal): void {
    process.off(signal, this.#listeners.get(signal) as () => void);
  }

  #isHandled(signal: StopSignal): boolean {
    const own = this.#listeners.get(signal);
    return process.listeners(signal).filter((listener) => listener !== own).length > listenersOfSignalExit();
  }
}

/**
 * PM2 stops a process with SIGINT. At a terminal, that signal is Ctrl+C, which a listener would disable while the event
 * loop is blocked. `docker run` forwards Ctrl+C to process 1, which survives it. No SIGKILL follows, so its jobs must
 * go on.
 */
function stopSignals(): StopSignal[] {
  return process.pid === 1 || [0, 1, 2].some((fd) => isatty(fd)) ? ['SIGTERM'] : ['SIGTERM', 'SIGINT'];
}

/** The listeners of `signal-exit` 3 and 4 only observe the exit. */
function listenersOfSignalExit(): number {
  const emitters: unknown[] = [
    Reflect.get(process, '__signal_exit_emitter__'),
    Reflect.get(globalThis, Symbol.for('signal-exit emitter')),
  ];
  return emitters.reduce((sum: number, emitter) => sum + ((emitter as { count?: number } | undefined)?.count ?? 0), 0);
}
