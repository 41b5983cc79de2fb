// Replies to a number of ms when they have passed. A timer of Node.js cannot wait for a fraction of a millisecond.
import { parentPort } from 'node:worker_threads';

const neverNotified = new Int32Array(new SharedArrayBuffer(4));

parentPort.on('message', (delayMs) => {
  Atomics.wait(neverNotified, 0, 0, delayMs);
  parentPort.postMessage(undefined);
});
