import { byId, write } from './dom.js';
import { duration } from './words.js';

const PROBLEMS = {
  404: 'Nobody holds a lock with this key. Check what you typed; the lock may also have just been released.',
  409: 'This key has a different holder than the lock that you selected. Check the list again.',
};

/** The dialog in which the operator confirms a forced release by typing the key. */
export class ReleaseDialog {
  #dialog = byId('release');
  #form = this.#dialog.querySelector('form');
  #submit = this.#form.querySelector('[type=submit]');
  #lock;

  /**
   * @param send sends a request and resolves to its response
   * @param onReleased called with the released key
   */
  constructor(send, onReleased) {
    const { key } = this.#form.elements;
    this.#form.querySelector('[value=cancel]').addEventListener('click', () => this.#dialog.close());
    key.addEventListener('input', () => this.#check());
    this.#form.addEventListener('submit', async (event) => {
      event.preventDefault();
      if (this.#submit.disabled) return;
      this.#submit.disabled = true;
      const { store } = this.#lock;
      const holders = this.#lock.holders.map(({ holder, token }) => ({ holder, token }));
      const problem = await this.#release(send, { store, key: key.value, holders });
      write(byId('release-problem'), problem ?? '');
      this.#check();
      if (problem !== undefined) return;
      this.#dialog.close();
      onReleased(key.value);
    });
  }

  /** @param lock a table row, with the name of its store */
  open(lock) {
    this.#lock = lock;
    const holder = lock.holders.map((each) => each.holder ?? 'an unknown holder').join(', ');
    const hidden = lock.shows !== 'key';
    write(
      byId('release-lock'),
      `${lock.name}, held by ${holder}${lock.age === null ? '' : ` for ${duration(lock.age)}`}`,
    );
    write(
      byId('release-risk'),
      lock.holders.length > 1
        ? `All ${lock.holders.length} holders lose the lock. Any that is still working runs alongside the next holders until its next renewal.`
        : `The next waiter acquires it at once. If ${holder} is still working, both run at the same time until it detects the loss at its next renewal.`,
    );
    write(
      byId('release-label'),
      hidden ? 'Type the whole key, which this page does not show' : 'Type the key to confirm',
    );
    write(byId('release-problem'), '');
    this.#form.reset();
    this.#check();
    this.#dialog.showModal();
    this.#form.elements.key.focus();
  }

  #check() {
    const { value } = this.#form.elements.key;
    this.#submit.disabled = this.#lock.shows === 'key' ? value !== this.#lock.name : value === '';
  }

  async #release(send, request) {
    try {
      const response = await send('release', request);
      if (response.ok) return undefined;
      const { message } = await response.json().catch(() => ({}));
      return PROBLEMS[response.status] ?? message ?? `The lock was not released (status ${response.status}).`;
    } catch {
      return 'The application is not responding. The lock may or may not have been released.';
    }
  }
}
