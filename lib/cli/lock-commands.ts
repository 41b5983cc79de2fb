// The commands that read a lock store.
import {
  holdersOf,
  modeOf,
  type ListedKey,
  type LockStore,
  type StoreHolder,
  type StoreInspection,
} from '../core/contract/index.js';
import { fencingToken } from '../core/engine/holding/hand-off.js';
import { LockKeyError } from '../core/errors/index.js';
import {
  canonicalKey,
  CLAIM_PREFIX,
  isPattern,
  searchAsTyped,
  typeable,
  unescaped,
  withoutNamespace,
  withoutWildcard,
} from '../core/keys/index.js';
import { ownersOf } from '../core/runtime/inspection.js';
import { createLockService } from '../lock-standalone.js';
import type { LockService } from '../lock.service.js';
import { withoutSecrets } from '../utils/show.js';
import { explainOpenError } from './error-messages.js';
import { operateJob, type JobOperation } from './job-operations.js';
import { jobsCommand } from './jobs-command.js';
import { aligned, json, nothingFound, print, prompt, quoted, refusePattern } from './terminal.js';

interface Options {
  readonly limit: number;
  readonly json: boolean;
  readonly yes: boolean;
  readonly tick?: string | undefined;
}

type ShownKey = ListedKey & { readonly isPartial?: true };

export async function lockCommand(
  command: 'list' | 'jobs' | 'inspect' | 'release' | JobOperation,
  store: LockStore,
  key: string,
  options: Options,
): Promise<number> {
  const locks = await createLockService({ store, logger: false, startupTimeout: 0 }).catch(explainOpenError);
  try {
    if (command === 'list') return await list(locks, { prefix: key, limit: options.limit }, options.json);
    if (command === 'jobs') return await jobsCommand(locks, options.json);
    if (command !== 'inspect' && command !== 'release') return await operateJob(locks, command, key, options);
    const found = await inspect(locks, key);
    if (found === undefined) {
      await refuseOtherSpelling(locks, command, key);
      return print(options.json ? 'null' : nothingFound(locks, `${quoted(key)} is free.${hintFor(key)}`), 1);
    }
    const seen = { ...found, key: canonicalKey(key) };
    if (command === 'inspect') return print(options.json ? json(shown(seen)) : tableOf([seen]));
    return await release(locks, seen, options.yes);
  } finally {
    await locks.close();
  }
}

async function list(
  locks: LockService,
  { prefix, limit }: { prefix: string; limit: number },
  asJson: boolean,
): Promise<number> {
  const { engine } = locks.runtime;
  const backend = locks.runtime.backend(undefined, 'list');
  // One extra key shows whether the list is complete.
  const search = (text: string) =>
    engine.admin.list(backend, { prefix: withoutWildcard(text), exclude: CLAIM_PREFIX, limit: limit + 1 });
  const found = await searchAsTyped(prefix, backend.store.description, search, ({ length }) => length === 0);
  if (found.length === 0 && isPattern(withoutWildcard(prefix))) {
    throw new LockKeyError(
      `No key starts with ${quoted(prefix)}, and list takes no pattern other than a * at the end. ` +
        'Pass the text that the keys start with, or nothing, and filter the output.',
    );
  }
  const first = found.toSorted((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit);
  const partial = await engine.admin.partialKeys(backend, first);
  const keys = first.map((each): ShownKey => (partial.has(each) ? { ...each, isPartial: true } : each));
  if (partial.size > 0)
    console.error('The store lists some keys only in part. To inspect or release one, pass all of it.');
  if (found.length > limit)
    console.error(`More keys are held than the ${limit} listed. Raise --limit, or use a longer prefix.`);
  if (asJson) return print(json(keys.map(shown)));
  if (keys.length === 0) return print(nothingFound(locks, `No key is held.${hintFor(withoutWildcard(prefix))}`));
  return print(tableOf(keys));
}

/**
 * Explains why a key was not found, if it is a pattern, is escaped or has the store's prefix. Guessing the intended key
 * could evict another holder, because any text is a valid key.
 */
async function refuseOtherSpelling(locks: LockService, command: string, typed: string): Promise<void> {
  refusePattern(command, typed, 'Find the keys with list, and pass one whole key.');
  if (unescaped(typed) !== typed && (await inspect(locks, unescaped(typed))))
    throw new LockKeyError(
      `${command} takes the key itself, not the JSON string that list shows. In bash, write $'…'.`,
    );
  const key = withoutNamespace(typed, locks.runtime.backend(undefined, command).store.description);
  if (key === typed || key === '' || (await inspect(locks, key)) === undefined) return;
  throw new LockKeyError(
    `${quoted(typed)} is free, but ${quoted(key)} is held. ${command} takes a key without the store's prefix and braces.`,
  );
}

/** Suggests the escaped form of a key, because decorators and `lockKey` percent-encode the values in it. */
function hintFor(key: string): string {
  const start = key.indexOf(':') + 1;
  const escaped = key.slice(0, start) + key.slice(start).replace(/[:<{]/g, encodeURIComponent);
  return escaped === key || withoutSecrets(key) !== key ? '' : ` A decorator may have written it as "${escaped}".`;
}

function tableOf(keys: readonly ShownKey[]): string[] {
  return aligned([['KEY', 'HOLDER', 'AGE', 'REMAINING', 'TOKEN', 'WAITERS', 'MODE'], ...keys.flatMap(linesOf)]);
}

/** Unlike `locks.inspect()`, returns the owner tokens, which tell two holders of one process apart. */
function inspect({ runtime }: LockService, key: string): Promise<StoreInspection | undefined> {
  return runtime.engine.admin.inspect(runtime.backend(undefined, 'inspect'), key);
}

async function release(locks: LockService, found: ListedKey, sure: boolean): Promise<number> {
  const { runtime } = locks;
  const owners = sure ? undefined : ownersOf(found);
  if (!sure) {
    const holders = holdersOf(found).map(({ label, owner }) => label ?? owner ?? 'an unknown holder');
    const risk =
      holders.length > 1
        ? `All ${holders.length} holders lose the lock. Any that is still working runs alongside the next holders.`
        : 'If that process is still working, it continues without the lock, alongside the next holder.';
    print(`"${found.key}" is held by ${holders.join(', ')}. ${risk}`);
    if (canonicalKey((await prompt('Type the key to release it: ')) ?? '') !== found.key)
      return print('Nothing was released.', 1);
    const now = await inspect(locks, found.key);
    if (now !== undefined && ownersOf(now)?.join() !== owners?.join())
      return print(`"${found.key}" now has a different holder. Nothing was released.`, 1);
  }
  return (await runtime.engine.admin.forceRelease(runtime.backend(undefined, 'release'), found.key, owners))
    ? print(`"${found.key}" was released.`)
    : print(`"${found.key}" is no longer held by that holder.`, 1);
}

function linesOf(found: ShownKey): string[][] {
  const { key, isPartial, waiters, limit = 1 } = found;
  const { kind } = modeOf(limit);
  const mode = kind === 'permits' ? `${limit} permits` : kind;
  return holdersOf(found).map(({ label, owner, age, remaining, fence }) => [
    typeable(key) + (isPartial ? ' (incomplete)' : ''),
    label ?? owner ?? '-',
    seconds(age),
    seconds(remaining),
    fence === undefined ? '-' : String(fencingToken(fence, 0)),
    String(waiters ?? '-'),
    mode,
  ]);
}

/** Converts the store's fences to the values of `lock.fencingToken`. */
function shown(found: ListedKey): ListedKey {
  const withToken = <H extends StoreHolder>(holder: H): H =>
    holder.fence === undefined ? holder : { ...holder, fence: fencingToken(holder.fence, 0) };
  return { ...withToken(found), ...(found.holders && { holders: found.holders.map(withToken) }) };
}

function seconds(duration: number | undefined): string {
  return duration === undefined || duration === Infinity ? '-' : `${(duration / 1_000).toFixed(1)} s`;
}
