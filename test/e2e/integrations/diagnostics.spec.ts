import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockModule, LockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';

it('publishes events on diagnostics channels, in lower case with hyphens', async () => {
  const seen: string[] = [];
  const listener = (event: unknown, name: string | symbol) => {
    const { key } = event as { key: string };
    seen.push(`${String(name)} ${key}`);
  };
  const names = ['acquired', 'released', 'leadership-acquired'].map((name) => `nestjs-distributed-lock:${name}`);
  for (const name of names) subscribe(name, listener);
  const testing = Test.createTestingModule({ imports: [LockModule.forRoot({ store: memoryStore() })] });
  const app = await testing.setLogger(silent).compile();
  await app.init();
  try {
    await app.get(LockService).campaign('feed', {}, () => undefined);
    expect(seen).toEqual(
      ['acquired', 'leadership-acquired', 'released'].map((name) => `nestjs-distributed-lock:${name} feed`),
    );
  } finally {
    for (const name of names) unsubscribe(name, listener);
    await app.close();
  }
});
