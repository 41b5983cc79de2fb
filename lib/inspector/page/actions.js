// What the dialog shows and sends for each action. The outcomes in `news` close it, and those in `problems` do not.
import { duration, keyOf, time } from './words.js';

const WHOLE_KEY = 'Type the whole key, which this page does not show';
const PARTIAL_KEY =
  '. Take it from your data or logs, and write a NUL as \\u0000. Without it, stop the holder instead.';

export function releaseOf(lock, store) {
  const { name, acquisitions } = lock;
  const isKeyShown = lock.shows === 'key' && !lock.isPartial;
  const isKey = (typed) => [typed, unquoted(typed.trim())].includes(unquoted(name));
  const nothing = 'Nothing was released.';
  const uncertain = 'The lock may or may not have been released. It is safe to try again: no later holder is evicted.';
  return {
    ...{ verb: 'Release', title: 'Release this lock?', name: keyOf(lock), isKeyShown, nothing, uncertain },
    effect: riskOf(lock, store),
    label: isKeyShown ? 'Type the key to confirm' : WHOLE_KEY + (lock.isPartial ? PARTIAL_KEY : ''),
    accepts: isKeyShown ? isKey : Boolean,
    path: 'release',
    request: { store: store.name, acquisitions },
    news: {
      released: 'The lock was released.',
      partly: 'The selected holders were evicted. Those that have joined since still hold the lock.',
      ended: 'The selected holder no longer has the lock. The store did not say whether this request ended it.',
    },
    problems: {
      free: 'Nobody holds a lock with this key. Check what you typed; the lock may also have just been released.',
      other: `${nothing} This is not the key of the selected lock, or that lock has a new holder. Check the list again.`,
      unsent: `${nothing} The store is not responding.`,
    },
  };
}

function unquoted(text) {
  try {
    return text.startsWith('"') ? JSON.parse(text) : text;
  } catch {
    return text;
  }
}

function riskOf({ holders, age }, { notifiesHolders }) {
  const names = holders.map((each) => each.holder ?? 'an unknown holder').join(', ');
  const [loss, holder] =
    holders.length > 1
      ? [`All ${holders.length} holders lose the lock, but none that joins from now on. `, 'A holder']
      : ['', 'The holder'];
  const notice = notifiesHolders
    ? `${holder} is notified at once. If notifications do not reach it, it finds out at its next renewal.`
    : `${holder} may not notice until its next renewal, or for about a second if another call in its process wants the key.`;
  const held = `It is held by ${names}${age === null ? '' : `, for ${duration(age)}`}.`;
  return `${held} ${loss}${notice} Work that does not stop runs alongside the next holder.`;
}

const JOB_ACTIONS = {
  pause: ['Pause', 'No instance starts a run until it is resumed. A run that has started goes on.', 'is paused'],
  resume: ['Resume', 'The ticks that it has missed run as far as its catchUp reaches.', 'was resumed'],
  rerun: [
    'Rerun',
    'The tick runs once more, and can repeat what its earlier runs have done.',
    'will run the tick again',
  ],
};

export function jobActionOf({ name, store, status: { isKeyHidden } }, action, tick) {
  const [verb, effect, result] = JOB_ACTIONS[action];
  const nothing = 'Nothing was changed.';
  return {
    ...{ verb, effect, name, isKeyShown: !isKeyHidden, nothing, uncertain: 'Check the list, and try again.' },
    title: `${verb} ${tick === undefined ? '' : `the tick ${time(tick)} of `}this job?`,
    label: isKeyHidden ? WHOLE_KEY : '',
    accepts: (typed) => !isKeyHidden || typed !== '',
    path: 'job',
    request: { action, store, name, tick, ...(!isKeyHidden && { key: name }) },
    news: { done: `The job ${result}.` },
    problems: { missing: `${nothing} This is not the key of the selected job, or the job or its tick has gone.` },
  };
}
