import { byId, write } from './dom.js';
import { send } from './request.js';
import { asTyped, duration, keyOf, subjectOf } from './words.js';

const NOTHING = 'Nothing was released.';
const UNCERTAIN = 'The lock may or may not have been released. It is safe to try again: no later holder is evicted.';
const PARTIAL_KEY = 'Take it from your data or logs, and write a NUL as \\u0000. Without it, stop the holder instead.';

/** The outcomes that close the dialog. */
const NEWS = {
  released: 'The lock was released.',
  partly: 'The selected holders were evicted. Those that have joined since still hold the lock.',
  ended: 'The selected holder no longer has the lock. The store did not say whether this request ended it.',
};
const PROBLEMS = {
  free: 'Nobody holds a lock with this key. Check what you typed; the lock may also have just been released.',
  other: `${NOTHING} This is not the key of the selected lock, or that lock has a new holder. Check the list again.`,
  unsent: `${NOTHING} The store is not responding.`,
  unknown: `The store did not confirm the request. ${UNCERTAIN}`,
  'cross-origin': `${NOTHING} The request seemed to come from another site. A proxy must forward the Host header.`,
};

/** Confirms a forced release, for which the operator types the key. */
export class ReleaseDialog {
  #dialog = byId('release');
  #form = this.#dialog.querySelector('form');
  #input = this.#form.elements.key;
  #submit = this.#form.querySelector('[type=submit]');
  #lock;
  #pending;

  /** @param onDone receives the outcome in words, unless the dialog shows it */
  constructor(onDone) {
    this.#form.querySelector('[value=cancel]').addEventListener('click', () => this.#dialog.close());
    this.#input.addEventListener('input', () => this.#check());
    // The browser returns the focus to the row's button, unless that has gone.
    this.#dialog.addEventListener('close', () => {
      if (!document.activeElement.closest('main')) byId('held-title').focus({ preventScroll: true });
    });
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      if (!this.#submit.disabled) void this.#release().then(onDone);
    });
  }

  open(lock, store) {
    this.#lock = { ...lock, store: store.name, isShown: lock.shows === 'key' && !lock.isPartial };
    const holder = lock.holders.map((each) => each.holder ?? 'an unknown holder').join(', ');
    const age = lock.age === null ? '' : ` for ${duration(lock.age)}`;
    write(byId('release-lock'), `${subjectOf(store.name, keyOf(lock))}\nHeld by ${holder}${age}`);
    write(byId('release-risk'), riskOf(lock, store));
    const hint = lock.isPartial ? `. ${PARTIAL_KEY}` : '';
    write(
      byId('release-label'),
      this.#lock.isShown ? 'Type the key to confirm' : `Type the whole key, which this page does not show${hint}`,
    );
    write(byId('release-problem'), '');
    this.#form.reset();
    this.#check();
    this.#dialog.showModal();
    this.#input.focus();
  }

  #check() {
    const { isShown, name } = this.#lock;
    const { value } = this.#input;
    const isKey = name === value.trim() || (name.startsWith('"') && JSON.parse(name) === value);
    this.#submit.disabled = this.#pending === this.#lock || (isShown ? !isKey : value === '');
  }

  async #release() {
    const lock = (this.#pending = this.#lock);
    const key = this.#input.value;
    this.#input.focus();
    this.#check();
    write(byId('release-problem'), '');
    const { body, problem, isRefused } = await send('release', {
      store: lock.store,
      key,
      acquisitions: lock.acquisitions,
    });
    if (this.#pending === lock) this.#pending = undefined;
    const subject = subjectOf(lock.store, body?.key ?? (lock.isShown ? lock.name : asTyped(key)));
    const news = NEWS[body?.outcome] && `${NEWS[body.outcome]}\n${subject}`;
    const text = PROBLEMS[body?.outcome] ?? `${problem} ${isRefused ? NOTHING : UNCERTAIN}`;
    // The operator has not waited for the response.
    if (this.#lock !== lock || !this.#dialog.open) return news ?? `${text}\n${subject}`;
    this.#check();
    if (news === undefined) write(byId('release-problem'), text);
    else this.#dialog.close();
    return news;
  }
}

function riskOf({ holders }, { notifiesHolders }) {
  const [loss, holder] =
    holders.length > 1
      ? [`All ${holders.length} holders lose the lock, but none that joins from now on.`, 'A holder']
      : ['', 'The holder'];
  const notice = notifiesHolders
    ? `${holder} is notified at once. If notifications do not reach it, it finds out at its next renewal.`
    : `${holder} may not notice until its next renewal, or for about a second if another call in its process wants the key.`;
  return `${loss} ${notice} Work that does not stop runs alongside the next holder.`.trim();
}
