// Makes a process reject SIGSTOP and SIGCONT, as Node.js does on Windows, and also the signals in REJECTED_SIGNALS.
import { ChildProcess } from 'node:child_process';

const rejected = ['SIGSTOP', 'SIGCONT', ...(process.env.REJECTED_SIGNALS?.split(',') ?? [])];

for (const owner of [process, ChildProcess.prototype]) {
  const { kill } = owner;
  owner.kill = function (...args) {
    const signal = args.at(-1);
    if (!rejected.includes(signal)) return kill.apply(this, args);
    throw Object.assign(new TypeError(`Unknown signal: ${signal}`), { code: 'ERR_UNKNOWN_SIGNAL' });
  };
}
