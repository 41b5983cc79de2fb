import { expect } from '@jest/globals';
import { modeOf, type LockStore, type RecordStore } from '../../../../lib/core/contract/index.js';
import { request, take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';
import { HOUR } from './sql-fixture.js';

/** Text that some encoding lacks, and text that looks like its escaped form. */
export const TEXTS = ['订单', '订购', 'café', '€', '🔑', '\\u8ba2单', 'a\\"b'];

/** Expects that two processes lock each of the texts, and report keys and labels as they were given. */
export async function expectLocksOfAnyText(store: LockStore, other: LockStore): Promise<void> {
  // At once, so that they share a batch.
  const holds = await Promise.all(TEXTS.map((text) => take(store, `${text}:1`, { label: text, ttl: HOUR })));
  for (const text of TEXTS) {
    const permit = { mode: modeOf(2), label: text, ttl: HOUR };
    for (const each of [store, other]) holds.push(await take(each, `${text}:2`, permit));
    const refused = { acquired: false, holder: { label: text } };
    expect(await other.acquire(request(`${text}:1`))).toMatchObject(refused);
    expect(await other.acquire(request(`${text}:2`, permit))).toMatchObject(refused);
    expect(await other.inspect(`${text}:2`)).toMatchObject({ holders: [{ label: text }, { label: text }] });
    expect(await other.list!({ prefix: text, exclude: `${text}:2`, limit: 10 })).toMatchObject([
      { key: `${text}:1`, label: text },
    ]);
  }

  const waiting = other.acquire(request(holds[0]!.key, { wait: true, label: TEXTS[0]! }));
  await until(async () => (await store.inspect(holds[0]!.key))?.waiters === 1);
  for (const hold of holds) expect(await hold.release()).toBe(true);
  expect(await waiting).toMatchObject({ acquired: true });
}

/** Expects that a record with each of the texts is replayed unchanged. */
export async function expectRecordsOfAnyText(records: RecordStore): Promise<void> {
  for (const text of TEXTS) {
    const response = { [text]: text };
    expect(await records.acquire(text, 'first', text, HOUR)).toEqual({ state: 'acquired' });
    expect(await records.complete(text, 'first', response, HOUR)).toBe(true);
    expect(await records.acquire(text, 'second', '', HOUR)).toEqual({
      state: 'completed',
      fingerprint: text,
      response,
    });
  }
}
