import { EventEmitter } from 'node:events';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { EtcdEndpoints } from '../../../../lib/stores/coordination/etcd/etcd-client.js';
import type { EtcdClient } from '../../../../lib/stores/coordination/etcd/etcd-driver.js';
import { EtcdWatches } from '../../../../lib/stores/coordination/etcd/etcd-watches.js';
import { elapse, until } from '../../../support/time.js';
import { useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0)) await end();
});

describe('watches that are refused', () => {
  it('are retried on a new stream, with one warning and one recovery notice', async () => {
    let refuse = true;
    let streams = 0;
    const watch = async () => {
      const stream = new EventEmitter();
      streams += 1;
      const header = { revision: '1', raft_term: '1' };
      const write = () =>
        setImmediate(() =>
          stream.emit('data', {
            ...{ header, watch_id: refuse ? '-1' : '7', events: [] },
            ...{ created: true, canceled: refuse, cancel_reason: refuse ? 'permission denied' : '' },
          }),
        );
      return Object.assign(stream, { write, end: () => undefined, cancel: () => undefined });
    };
    const said: string[] = [];
    const watches = new EtcdWatches(EtcdEndpoints.given({ watchClient: { watch } } as unknown as EtcdClient), {
      ...{ interval: 60_000, timeout: 1_000 },
      onFailing: (reason) => said.push(reason),
      onRestored: () => said.push('restored'),
    });
    ends.push(() => watches.close());
    watches.add('name', 1n, () => undefined);
    await until(() => streams >= 4);
    expect(said).toEqual(['permission denied']);
    refuse = false;
    await until(() => said.length >= 2);
    expect(said).toEqual(['permission denied', 'restored']);
    const opened = streams;
    await elapse(100);
    expect(streams).toBe(opened);
  });
});

describe('a watch on an etcd that has lost its data', () => {
  it('notifies its waiter, even if a stream broke before confirming the watch', async () => {
    // The revision that each stream reports. The second one breaks without a reply.
    const revisions = ['50', undefined, '1'];
    const watch = async () => {
      const stream = new EventEmitter();
      const revision = revisions.shift();
      const write = () =>
        setImmediate(() => {
          const header = { revision, raft_term: '1' };
          if (revision) stream.emit('data', { header, watch_id: '7', events: [], created: true, canceled: false });
          if (revisions.length > 0) stream.emit('error', new Error('14 UNAVAILABLE'));
        });
      return Object.assign(stream, { write, end: () => undefined, cancel: () => undefined });
    };
    const endpoints = EtcdEndpoints.given({ watchClient: { watch } } as unknown as EtcdClient);
    const watches = new EtcdWatches(endpoints, { interval: 60_000, timeout: 10_000 });
    ends.push(() => watches.close());
    const notify = jest.fn();
    watches.add('name', 50n, notify);
    await elapse(5_000);
    expect(notify).toHaveBeenCalled();
    expect(revisions).toEqual([]);
  });
});

describe('a watch stream', () => {
  it.each(['silent', 'refused', 'broken', 'broken once'])('is reopened if it is %s', async (kind) => {
    let streams = 0;
    const watch = async () => {
      streams += 1;
      if (kind === 'refused') throw new Error('16 UNAUTHENTICATED: invalid auth token');
      const stream = new EventEmitter();
      const breaks = kind === 'broken' || (kind === 'broken once' && streams === 1);
      if (breaks) setTimeout(() => stream.emit('error', new Error('14 UNAVAILABLE')), 5);
      return Object.assign(stream, { write: () => undefined, end: () => undefined, cancel: () => undefined });
    };
    const said: string[] = [];
    const watches = new EtcdWatches(EtcdEndpoints.given({ watchClient: { watch } } as unknown as EtcdClient), {
      ...(kind === 'broken once' ? { interval: 60_000, timeout: 1_000 } : { interval: 50, timeout: 50 }),
      onFailing: (reason) => said.push(reason),
    });
    ends.push(() => watches.close());
    watches.add('name', 1n, () => undefined);
    await elapse(3_500);
    expect(streams).toBeGreaterThan(1);
    // Only repeated failures are reported, and only once.
    expect(said).toHaveLength(kind === 'broken once' ? 0 : 1);
  });
});
