import type { RecordState } from '../../../core/contract/index.js';
import { parseJson } from '../../../utils/parse-json.js';
import type { LiveRecord } from '../../common/records.js';
import { publishing } from '../client/common-scripts.js';
import { batchOf } from '../client/redis-batches.js';
import { flagOf, integerOf, listOf, script, textOf } from '../client/redis-script.js';

/**
 * A record is a hash with `owner` while its call is in flight, and `response` afterwards. `awaited` marks a waiter. A
 * hash with neither `owner` nor `response` comes from a later release, and counts as completed.
 */
const returnIfCompleted = `
local found = redis.call('HMGET', KEYS[1], 'owner', 'fingerprint', 'response', 'awaited')
local fingerprint = found[2] or ARGV[2]
-- pcall, because the user's ACL may deny EXISTS.
if found[3] or (not found[1] and (found[2] or redis.pcall('EXISTS', KEYS[1]) == 1)) then
  return {2, fingerprint, found[3] or ''}
end`;

function recordOf(reply: unknown): LiveRecord | undefined {
  const [state, fingerprint, response] = listOf(reply, 3);
  switch (integerOf(state)) {
    case 0:
      return undefined;
    case 1:
      return { state: 'in-flight', fingerprint: textOf(fingerprint) };
    default:
      return { state: 'completed', fingerprint: textOf(fingerprint), response: parseJson(textOf(response)) };
  }
}

/**
 * KEYS: 1 record · ARGV: 1 owner · 2 fingerprint · 3 ttl in ms
 * Returns: {0, '', ''} acquired · {1, fingerprint, ''} in flight · {2, fingerprint, response} completed.
 */
export const acquireScript = script(
  'acquire record',
  (reply): RecordState => recordOf(reply) ?? { state: 'acquired' },
  returnIfCompleted,
  `
if found[1] and found[1] ~= ARGV[1] then
  if not found[4] then
    redis.call('HSET', KEYS[1], 'awaited', 1)
  end
  return {1, fingerprint, ''}
end
redis.call('HSET', KEYS[1], 'owner', ARGV[1], 'fingerprint', ARGV[2])
redis.call('PEXPIRE', KEYS[1], ARGV[3])
return {0, '', ''}
`,
);

export const isAcquired = ({ state }: RecordState): boolean => state === 'acquired';

/**
 * KEYS: 1 record · ARGV: 1 unused · 2 the fingerprint of a record that has none
 * Returns: as the acquisition does, with {0, '', ''} if there is no record.
 */
export const inspectScript = script(
  'inspect record',
  recordOf,
  returnIfCompleted,
  `return {found[1] and 1 or 0, fingerprint, ''}`,
);

/** Deletes a completed record. KEYS: 1 record · Returns: 1 if there was one, otherwise 0. */
export const forgetScript = script(
  'forget record',
  flagOf,
  `
local found = redis.call('HMGET', KEYS[1], 'owner', 'response')
if found[1] or not found[2] then
  return 0
end
return redis.call('DEL', KEYS[1])
`,
);

/**
 * Builds a script that changes a record only if the owner still holds its lease.
 *
 * KEYS: 1 record · ARGV: 1 owner · 2 ttl in ms · 3 channel · 4 key to publish · 5 clustered · 6 response
 * Returns: 1 if the owner held the lease, otherwise 0.
 */
const changeScript = (name: string, ...what: string[]) =>
  script(
    name,
    flagOf,
    publishing,
    `
local found = redis.call('HMGET', KEYS[1], 'owner', 'awaited')
if found[1] ~= ARGV[1] then
  return 0
end`,
    ...what,
    'return with_outbox(1)',
  );
const announce = `
if found[2] then
  publish(ARGV[3], ARGV[4], ARGV[5])
end`;
export const extendScript = changeScript('extend record', `redis.call('PEXPIRE', KEYS[1], ARGV[2])`);
export const releaseScript = changeScript('release record', `redis.call('DEL', KEYS[1])`, announce);
export const completeScript = changeScript(
  'complete record',
  `redis.call('HDEL', KEYS[1], 'owner', 'awaited')`,
  `redis.call('HSET', KEYS[1], 'response', ARGV[6])`,
  `redis.call('PEXPIRE', KEYS[1], ARGV[2])`,
  announce,
);
export const recordBatch = batchOf([acquireScript, extendScript, releaseScript, completeScript]);
