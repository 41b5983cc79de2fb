import { describe, expect, it, jest } from '@jest/globals';
import { execFile } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { promisify } from 'node:util';
import { deferErrors } from '../../../lib/utils/deferred-errors.js';
import { compiled } from '../../support/compiled.js';
import { Gate, nextTurn } from '../../support/time.js';

const error = new Error('gone');

describe('deferErrors()', () => {
  it('passes an error once to each listener, however many waits overlap, and leaves no listener behind', async () => {
    const emitter = new EventEmitter();
    const [own, first, second] = [jest.fn(), jest.fn(), jest.fn()];
    const gates = [new Gate(), new Gate()] as const;
    emitter.on('error', own);
    const waits = gates.map((gate) => deferErrors({ emitter }, gate.pass()));
    emitter.emit('error', error, 'detail');
    for (const [index, listener] of [first, second].entries()) {
      gates[index]!.open();
      await waits[index];
      emitter.on('error', listener);
      await nextTurn().then(nextTurn);
      expect(listener).toHaveBeenCalledTimes(1);
    }
    for (const listener of [own, first, second]) expect(listener.mock.calls).toEqual([[error, 'detail']]);
    expect(emitter.listeners('error')).toEqual([own, first, second]);
    expect(emitter.eventNames()).toEqual(['error']);
  });

  it('keeps the process alive, and warns of an error that nobody listens for', async () => {
    const run = promisify(execFile)(process.execPath, [compiled('test/unit/utils/deferred-errors.process.ts')]);
    await expect(run).resolves.toMatchObject({ stdout: 'rejected\n', stderr: expect.stringContaining('ENOENT') });
  });

  it('calls no getter and no trap, and starts no lazy query', async () => {
    const touched = jest.fn<() => never>();
    class Query extends Promise<void> {
      override then = touched;
    }
    const result = {
      get relation() {
        return touched();
      },
      proxy: new Proxy({}, { ownKeys: touched, getPrototypeOf: touched, get: touched }),
      query: new Query(() => undefined),
      list: Object.assign([], { keys: touched }),
      self: {},
    };
    result.self = result;
    await deferErrors(result, Promise.resolve());
    expect(touched).not.toHaveBeenCalled();
  });

  it('calls no method of an emitter, also while its caller adds a listener', async () => {
    const [emitter, touched] = [new EventEmitter(), jest.fn()];
    // A socket of Socket.IO throws if it is asked to emit 'newListener'.
    for (const name of Object.keys(EventEmitter.prototype).filter((each) => !each.startsWith('_')))
      Object.assign(emitter, { [name]: touched });
    await deferErrors(emitter, Promise.resolve());
    EventEmitter.prototype.on.call(emitter, 'error', jest.fn());
    EventEmitter.prototype.emit.call(emitter, 'error', error);
    await nextTurn().then(nextTurn);
    expect(touched).not.toHaveBeenCalled();
  });

  it('reads a limited part of a large result, and the nearest properties first', async () => {
    const [near, far] = [new EventEmitter(), new EventEmitter()];
    const wait = deferErrors({ rows: [...Array.from({ length: 5_000 }, () => ({})), far], near }, Promise.resolve());
    expect([near.listenerCount('error'), far.listenerCount('error')]).toEqual([1, 0]);
    await wait;
  });
});
