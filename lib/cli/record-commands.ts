// The commands `record` and `forget`.
import { inspect, isDeepStrictEqual } from 'node:util';
import { systemClock, type RecordStore } from '../core/contract/index.js';
import { NamedStore } from '../core/engine/backend/named-store.js';
import { openStores } from '../core/engine/backend/open-stores.js';
import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { recordKeyOf } from '../idempotency/identity/record-key.js';
import type { Selection } from '../idempotency/records/record-candidates.js';
import { RecordCodec } from '../idempotency/records/record-codec.js';
import { RecordLookup, type IdempotencyRecord } from '../idempotency/records/record-lookup.js';
import { explainOpenError } from './error-messages.js';
import { aligned, json, print, prompt, quoted, refusePattern, storeLine } from './terminal.js';

interface Options extends Selection {
  readonly json: boolean;
  readonly yes: boolean;
}

export async function recordCommand(
  command: 'record' | 'forget',
  store: RecordStore,
  key: string,
  options: Options,
): Promise<number> {
  const backend = new NamedStore('default', store, () => undefined);
  const start = (): Promise<void> => openStores([backend], { timeout: 0 }, systemClock).catch(explainOpenError);
  const context = { codec: new RecordCodec(undefined), operations: { names: [] }, recordKeyOf, start };
  const lookup = new RecordLookup(context, backend, command);
  try {
    await start();
    const found = await lookup.find(key, options);
    if (found === undefined) {
      refusePattern(command, key, 'Records cannot be searched. Pass one whole key.');
      return print(options.json ? 'null' : nothingFound(backend.store, key), 1);
    }
    const { record } = found;
    if (command === 'record') return print(options.json ? json(record) : describe(record));
    if (!options.yes && record.state === 'completed') {
      print([...describe(record), 'The next call with this key will run again, and repeat its effects.']);
      if ((await prompt('Type the key to forget its record: ')) !== key) return print('Nothing was forgotten.', 1);
      if (!isDeepStrictEqual(await lookup.find(key, options), found))
        return print(`The record of "${key}" has changed. Nothing was forgotten.`, 1);
    }
    return (await lookup.forget(found))
      ? print(`The record of "${key}" (${record.operation}) was forgotten.`)
      : print(`"${key}" has no record.`, 1);
  } catch (error) {
    if (!isLockError(error, LockErrorCode.IdempotencyConflict)) throw error;
    return print(`The call for "${key}" is still running, so its record was kept.`, 1);
  } finally {
    await backend.close();
  }
}

function nothingFound(store: RecordStore, key: string): string[] {
  return [
    `No record of ${quoted(key)} was found.`,
    storeLine(store),
    "If the method has a name, or a template such as 'order-<id>', pass it: --operation 'order-*'.",
    "For the value of a header, pass its route and scope: --operation 'POST /orders' --scope user-1.",
  ];
}

function describe({ key, operation, state, outcome }: IdempotencyRecord): string[] {
  const rows: [string, string][] = [['Key', key], ['Operation', operation], ['State', state], ...rowsOf(outcome)];
  return aligned(rows.map(([name, value]) => [`${name}:`, value]));
}

function rowsOf(outcome: IdempotencyRecord['outcome']): [string, string][] {
  const shown = (value: unknown): string => inspect(value, { depth: null, breakLength: Infinity, compact: true });
  switch (outcome?.kind) {
    case undefined:
      return [];
    case 'result':
      return [['Result', shown(outcome.result)]];
    case 'response':
      return [
        ['Status', String(outcome.status)],
        ['Body', typeof outcome.body === 'string' ? outcome.body : shown(outcome.body)],
      ];
    case 'notReplayable':
      return [['Not replayable', outcome.reason]];
    case 'unreadable':
      return [['Unreadable', `${outcome.reason}. This tool cannot decrypt: IdempotencyService.inspect() can.`]];
  }
}
