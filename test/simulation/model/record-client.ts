import type { RecordStore } from '../../../lib/core/contract/index.js';
import { LockStoreError } from '../../../lib/core/errors/index.js';
import type { Host, Traffic } from './host.js';

/** Connects a process to a record store through its network. */
export function recordClient(host: Host, server: RecordStore, timeout: number): RecordStore {
  const request = <T>(name: string, operation: () => Promise<T>, traffic?: Traffic) =>
    new Promise<T>((resolve, reject) => {
      const timer = host.after(timeout, () => {
        host.log(`timeout of ${name}`);
        reject(new LockStoreError(`${name} timed out`));
      });
      const reply = (value: T) =>
        host.receive(() => {
          timer.cancel();
          resolve(value);
        }, traffic);
      host.send(() => void operation().then(reply), traffic);
    });
  return {
    name: 'simulated',
    open: () => Promise.resolve(),
    close: () => Promise.resolve(),
    acquire: (...args) => request('acquire record', () => server.acquire(...args)),
    complete: (...args) => request('complete record', () => server.complete(...args)),
    release: (...args) => request('release record', () => server.release(...args)),
    extend: (...args) => request('extend record', () => server.extend(...args), 'renewal'),
  };
}
