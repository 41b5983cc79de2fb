import { byId, write } from './dom.js';
import { send } from './request.js';

const subjectOf = (store, key) => `Store "${store}", key ${key}`;

/** The dialog in which the operator confirms one of the actions in actions.js. */
export class Dialog {
  #dialog = byId('dialog');
  #form = this.#dialog.querySelector('form');
  #input = this.#form.elements.key;
  #cancel = this.#form.querySelector('[value=cancel]');
  #submit = this.#form.querySelector('[type=submit]');
  #action;

  /** @param onDone receives the outcome in words, unless the dialog shows it */
  constructor(onDone) {
    this.#cancel.addEventListener('click', () => this.#dialog.close());
    this.#input.addEventListener('input', () => this.#check());
    // The browser returns the focus to the row's button, unless that has gone.
    this.#dialog.addEventListener('close', () => {
      if (!document.activeElement.closest('main')) byId('held-title').focus({ preventScroll: true });
    });
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      if (!this.#submit.disabled) void this.#send(this.#action).then(onDone);
    });
  }

  open(action) {
    this.#action = action;
    const { title, request, name, effect, label = '', verb } = action;
    const texts = { title, subject: subjectOf(request.store, name), effect, label, problem: '' };
    for (const [id, text] of Object.entries(texts)) write(byId(`dialog-${id}`), text);
    write(this.#submit, verb);
    this.#form.reset();
    this.#input.closest('label').hidden = label === '';
    this.#check();
    this.#dialog.showModal();
  }

  #check() {
    this.#submit.disabled = this.#action.isPending || !this.#action.accepts(this.#input.value);
  }

  async #send(action) {
    const typed = this.#input.value;
    (action.label ? this.#input : this.#cancel).focus();
    action.isPending = true;
    this.#check();
    write(byId('dialog-problem'), '');
    const { body, problem, isRefused } = await send(action.path, { key: typed, ...action.request });
    action.isPending = false;
    const isOpen = this.#action === action && this.#dialog.open;
    const news = action.news[body?.outcome];
    const text =
      news ?? action.problems[body?.outcome] ?? `${problem} ${isRefused ? action.nothing : action.uncertain}`;
    this.#check();
    if (isOpen && !news) return write(byId('dialog-problem'), text);
    if (isOpen) this.#dialog.close();
    const key = body?.key ?? (action.isKeyShown ? action.name : `typed as ${JSON.stringify(typed)}`);
    // The outcome is first, so that it stays visible if a long key is cut off.
    return `${text}\n${subjectOf(action.request.store, key)}`;
  }
}
