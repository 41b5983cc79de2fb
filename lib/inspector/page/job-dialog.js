import { byId, write } from './dom.js';
import { send } from './request.js';
import { asTyped, subjectOf, time } from './words.js';

const ACTIONS = {
  pause: ['Pause', 'No instance starts a run until it is resumed. A run that has started goes on.', 'is paused'],
  resume: ['Resume', 'The ticks that it has missed run as far as its catchUp reaches.', 'was resumed'],
  rerun: [
    'Rerun',
    'The tick runs once more, and can repeat what its earlier runs have done.',
    'will run the tick again',
  ],
};
const PROBLEMS = {
  missing: 'Nothing was changed. This is not the key of the selected job, or the job or its tick is no longer listed.',
  unknown: 'The store did not confirm the request. Check the list, and try again.',
  'cross-origin': 'The request seemed to come from another site. A proxy must forward the Host header.',
};

/** Confirms an action on a job, whose key the operator types if it is hidden. */
export class JobDialog {
  #dialog = byId('job');
  #form = this.#dialog.querySelector('form');
  #input = this.#form.elements.key;
  #request;

  /** @param onDone receives the outcome in words, unless the dialog shows it */
  constructor(onDone) {
    this.#form.querySelector('[value=cancel]').addEventListener('click', () => this.#dialog.close());
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      void this.#send().then(onDone);
    });
  }

  open({ name, store, status: { isKeyHidden } }, action, tick) {
    const [verb, effect] = ACTIONS[action];
    this.#request = { action, store, name, key: isKeyHidden ? undefined : name, tick };
    write(byId('job-title'), `${verb} ${tick === undefined ? '' : `the tick ${time(tick)} of `}this job?`);
    write(byId('job-subject'), subjectOf(store, name));
    write(byId('job-effect'), effect);
    write(byId('job-problem'), '');
    write(this.#form.querySelector('[type=submit]'), verb);
    this.#form.reset();
    this.#input.required = isKeyHidden;
    this.#input.closest('label').hidden = !isKeyHidden;
    this.#dialog.showModal();
  }

  async #send() {
    const request = this.#request;
    const key = request.key ?? this.#input.value;
    const { body, problem } = await send('job', { ...request, key });
    const isShown = this.#request === request && this.#dialog.open;
    const subject = subjectOf(request.store, body?.key ?? request.key ?? asTyped(key));
    if (body?.outcome === 'done') {
      if (isShown) this.#dialog.close();
      return `The job ${ACTIONS[request.action][2]}.\n${subject}`;
    }
    const text = PROBLEMS[body?.outcome] ?? problem;
    return isShown ? write(byId('job-problem'), text) : `${text}\n${subject}`;
  }
}
