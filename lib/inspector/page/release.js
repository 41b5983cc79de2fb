import { byId, write } from './dom.js';
import { duration } from './words.js';

const PROBLEMS = {
  404: 'Nobody holds a lock with this key. Compare what you typed; or it was released just now.',
  409: 'This key has another holder than the lock that you chose. Look at the list again.',
};

/** The dialog that releases a lock once its key was typed. */
export class ReleaseDialog {
  #dialog = byId('release');
  #form = this.#dialog.querySelector('form');
  #submit = this.#form.querySelector('[type=submit]');
  #lock;

  /** @param send sends a request and gives its response; @param onReleased called with the key */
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

  /** @param lock as the page shows it, with the name of its store */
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
        : `The next in the queue gets it at once. If ${holder} is still at work, two run at the same time until it learns of the loss at its next renewal.`,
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
      return PROBLEMS[response.status] ?? message ?? `It was not released (status ${response.status}).`;
    } catch {
      return 'The application does not answer. The lock may have been released or not.';
    }
  }
}
