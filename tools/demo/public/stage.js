import { byId, make, showAll, write } from './dom.js';
import { send } from './send.js';
import { count, number } from './words.js';

const GONE = ['killed', 'stopped'];

/** The live view of a run: the instances, the lock holders and the database state. */
export class Stage {
  #instances = new Map();
  #locks = new Map();
  #answeredBy = {};
  #working = [];
  /** Whether a run is in progress. */
  #runs = false;
  /** The scenario of the last run. */
  #scenario;

  /** Clears the view, and removes the instances that have exited. */
  reset(instances = [...this.#instances.values()]) {
    this.#runs = false;
    const left = instances.filter(({ state }) => !GONE.includes(state));
    this.#instances = new Map(left.map((instance) => [instance.name, instance]));
    this.#locks.clear();
    this.#answeredBy = {};
    this.#working = [];
    byId('steps').replaceChildren();
    byId('data').replaceChildren();
    this.requests({ sent: 0, answered: 0, answeredBy: {} });
    this.#show();
  }

  started({ scenario }) {
    this.reset();
    this.#runs = true;
    this.#scenario = scenario;
    this.#show();
  }

  /** @param fault what the faults of its scenario are called */
  finished({ faults, problems }, fault) {
    this.step({ text: `The run has ended (${fault}: ${number(faults)})` });
    for (const problem of problems) this.#say(make('p', { class: 'log' }, `Unexpected: ${problem}`));
    this.#runs = false;
    // The store is no longer polled.
    this.#locks.clear();
    this.#working = [];
    this.#show();
  }

  /** Hides the output of another scenario's run, unless that run is still in progress. */
  open(scenario) {
    byId('now').hidden = byId('steps').hidden = !this.#runs && this.#scenario !== scenario;
  }

  instance({ name, pid, state }) {
    this.#instances.set(name, { name, pid, state });
    this.#show();
  }

  lock(lock) {
    this.#locks.set(lock.key, lock);
    this.#show();
  }

  working({ instances }) {
    this.#working = instances;
    this.#show();
  }

  requests({ sent, answered, answeredBy }) {
    this.#answeredBy = answeredBy;
    byId('requests').hidden = sent === 0;
    Object.assign(byId('answered'), { max: Math.max(1, sent), value: answered });
    write(byId('answered-text'), `${number(answered)} of ${number(sent)} requests completed`);
    this.#show();
  }

  data({ now }) {
    showAll(byId('data'), Object.entries(now), {
      idOf: ([name]) => name,
      create: ([name]) => make('div', {}, make('dt', {}, name), make('dd')),
      update: (item, [, value]) => write(item.lastChild, number(value)),
    });
  }

  step({ text }) {
    this.#say(make('p', {}, text));
  }

  log({ instance, text }) {
    this.#say(make('p', { class: 'log' }, `${instance} logs: ${text}`));
  }

  #say(line) {
    byId('steps').append(line);
    line.scrollIntoView({ block: 'nearest', container: 'nearest' });
  }

  #show() {
    const locks = [...this.#locks.values()];
    const instances = [...this.#instances.values()];
    const paused = instances.filter(({ state }) => this.#runs && state === 'paused');
    write(
      byId('paused'),
      paused.length > 0
        ? `Paused: ${paused.map(({ name }) => name).join(', ')}. Requests there wait, for at most 10 s.`
        : '',
    );
    showAll(byId('instances'), instances, {
      idOf: ({ name }) => name,
      create: ({ name }) => instanceCard(name),
      update: (item, { name, state }) => {
        const [, pause, kill, work, holds] = item.children;
        const held = locks.filter(({ holder }) => holder === name);
        const answered = this.#answeredBy[name];
        const gone = GONE.includes(state);
        // One instance can run both the holder and a call that has lost the lock.
        const isStale = !gone && locks.length > 0 && this.#working.filter((each) => each === name).length > held.length;
        item.className = state;
        item.classList.toggle('holds', held.length > 0 && !gone);
        item.classList.toggle('stale', isStale);
        write(pause, state === 'paused' ? 'Resume' : 'Pause');
        pause.ariaLabel = `${pause.textContent} ${name}`;
        pause.hidden = kill.hidden = state !== 'running' && state !== 'paused';
        write(work, `${state}${answered ? `, ${count(answered, 'request')} served` : ''}`);
        write(holds, describeHold(held.length > 0, isStale, gone));
      },
    });
    showAll(byId('locks'), locks, {
      idOf: ({ key }) => key,
      create: ({ key }) => make('li', {}, make('strong', {}, key), make('span')),
      update: (item, lock) => write(item.lastChild, ` ${describeLock(lock)}`),
    });
  }
}

function describeHold(holds, isStale, gone) {
  if (isStale) return holds ? 'runs two holders' : 'acts as the holder';
  return holds ? `${gone ? 'still ' : ''}holds the lock` : '';
}

function describeLock({ holder, fencingToken, waiters }) {
  const parts = [holder ? `held by ${holder}` : 'free'];
  // Only the last digits, because the leading ones stay the same for days.
  if (fencingToken) parts.push(`fencing token …${fencingToken.slice(-9)}`);
  if (waiters > 0) parts.push(`${count(waiters, 'instance')} waiting`);
  return parts.join(', ');
}

function instanceCard(name) {
  const pause = make('button', { type: 'button' });
  const kill = make('button', { type: 'button', 'aria-label': `Kill ${name}` }, 'Kill');
  pause.addEventListener('click', () => send(`instances/${name}/${pause.textContent.toLowerCase()}`));
  kill.addEventListener('click', () => send(`instances/${name}/kill`));
  return make('li', {}, make('strong', {}, name), pause, kill, make('span'), make('span', { class: 'lock' }));
}
