// Handles the promise of a result after the wait, but ignores its stream.
import { createReadStream } from 'node:fs';
import { deferErrors } from '../../../lib/utils/deferred-errors.js';

const result = { stream: createReadStream('missing.pdf'), done: Promise.reject(new Error('rejected')) };
await deferErrors(result, new Promise<void>((resolve) => result.stream.on('close', resolve)));
await result.done.catch((error: unknown) => console.log((error as Error).message));
