import { runInThisContext } from 'node:vm';

const SIGNAL = 'SIGTERM';
/** The exit code that a shell reports for the signal. */
const EXIT_CODE = 143;
/** A signal to a process group arrives twice, if a parent such as npm passes it on. */
const ECHO_MS = 100;

let finishWork: (() => Promise<void>) | undefined;
let arrivedAt: number | undefined;

/** Runs `finish`, if given, between SIGTERM and the exit, unless the application handles that signal. */
export function delaySigterm(finish: (() => Promise<void>) | undefined): void {
  // In a sandbox such as Jest's, `process` is a copy. A listener on it swallows the signal, but is never called.
  if (arrivedAt !== undefined || runInThisContext('globalThis') !== globalThis) return;
  if (finish === undefined) process.off(SIGNAL, onSignal);
  // Prepended, so that it can count a listener from once(), which is removed when it is called.
  else if (!process.listeners(SIGNAL).includes(onSignal)) process.prependListener(SIGNAL, onSignal);
  finishWork = finish;
}

function onSignal(): void {
  if (arrivedAt !== undefined) {
    if (performance.now() - arrivedAt > ECHO_MS) endProcess();
    return;
  }
  arrivedAt = performance.now();
  // The application handles the signal. Its listeners may count each other, so this one leaves before they run.
  if (process.listenerCount(SIGNAL) > 1 + listenersOfSignalExit()) process.off(SIGNAL, onSignal);
  else void finishWork?.().finally(endProcess);
}

/** The listeners of `signal-exit` 3 and 4 only observe the exit. */
function listenersOfSignalExit(): number {
  const emitters: unknown[] = [
    Reflect.get(process, '__signal_exit_emitter__'),
    Reflect.get(globalThis, Symbol.for('signal-exit emitter')),
  ];
  return emitters.reduce((sum: number, emitter) => sum + ((emitter as { count?: number } | undefined)?.count ?? 0), 0);
}

function endProcess(): void {
  // Gives signal-exit its turn. A listener that was added after the signal must not keep the process alive.
  process.off(SIGNAL, onSignal).emit(SIGNAL, SIGNAL);
  process.removeAllListeners(SIGNAL).kill(process.pid, SIGNAL);
  // The first process of a container is not ended by a signal that it does not handle.
  if (process.pid === 1) process.exit(EXIT_CODE);
}
