import { byId, isUsable, keepingFocus, make, write } from './dom.js';
import { showPitfalls } from './pitfalls.js';
import { send, showProblem } from './send.js';
import { Stage } from './stage.js';
import { onStoreChosen } from './store-select.js';
import { Strategies } from './strategies.js';

const stage = new Stage();
let state = { scenarios: [], results: [], busy: false, waiting: null };
/** The run in progress. */
let running;
/** Whether a run was requested but has not started yet. */
let requested = false;

const links = [...document.querySelectorAll('nav a')];
const chosen = () => (links.find(({ hash }) => hash === location.hash) ?? links[0]).hash.slice(1);
const scenarioNow = () => state.scenarios.find(({ name }) => name === chosen());

const change = (render) => keepingFocus(render, fallbackOf);

function fallbackOf(control) {
  const candidates = control.id === 'stop' ? ['all', 'stage'] : control.id === 'store' ? [] : ['stage'];
  return candidates.map(byId).find(isUsable) ?? byId('waiting');
}

/** Runs strategies of the selected scenario. They continue if the user selects another scenario. */
async function run(protections) {
  requested = true;
  change(show);
  // On a phone, the buttons are far below the instances.
  byId('instances').scrollIntoView({ block: 'nearest' });
  if ((await send('run', { scenario: chosen(), protections })) !== undefined) return;
  requested = false;
  change(show);
}
const strategies = new Strategies((protection) => run([protection]));

function show() {
  const scenario = scenarioNow();
  const pitfalls = chosen() === 'pitfalls';
  byId('pitfalls').hidden = !pitfalls;
  byId('scenario').hidden = pitfalls || scenario === undefined;
  for (const link of links) link.ariaCurrent = link.hash === `#${chosen()}` ? 'page' : null;
  const busy = state.busy || requested || state.waiting !== null;
  byId('stop').disabled = !state.busy;
  byId('all').disabled = busy;
  if (pitfalls) void showPitfalls();
  else if (scenario) strategies.show(scenario, state.results, running, busy);
  stage.open(chosen());
}

function showState() {
  const { store, stores, waiting, scenarios, instances } = state;
  const select = byId('store');
  if (select.options.length === 0) select.append(...stores.map((name) => make('option', {}, name)));
  select.value = store;
  select.disabled = waiting !== null;
  write(
    byId('waiting'),
    waiting ?? (scenarios.length > 0 ? '' : `Could not open ${store}. Select another lock store.`),
  );
  running = undefined;
  requested = false;
  stage.reset(instances);
}

const ON = {
  state(event) {
    state = event;
    if (event.waiting !== null) showProblem('');
    showState();
  },
  failed({ text }) {
    showProblem(`Error: ${text}`);
  },
  busy({ busy }) {
    // Another tab may have started the run.
    if (busy) showProblem('');
    state.busy = busy;
    requested = false;
  },
  started(event) {
    running = event;
    state.results = state.results.filter(
      ({ scenario, protection }) => scenario !== event.scenario || protection !== event.protection,
    );
    stage.started(event);
    if (event.scenario === chosen()) queueMicrotask(() => strategies.choose(event.protection));
    const { title, protections } = state.scenarios.find(({ name }) => name === event.scenario);
    const strategy = protections.find(({ name }) => name === event.protection);
    stage.step({ text: `${title.split(':')[0]}: ${strategy.title}` });
  },
  finished({ result }) {
    running = undefined;
    stage.finished(result, state.scenarios.find(({ name }) => name === result.scenario).fault);
    state.results.push(result);
  },
};

const events = new EventSource('events');
events.addEventListener('message', ({ data }) => {
  const event = JSON.parse(data);
  change(() => {
    if (!(event.type in ON)) return stage[event.type](event);
    ON[event.type](event);
    show();
  });
});
events.addEventListener('error', () => showProblem('The demo is not responding. Restart it with npm start.'));
events.addEventListener('open', () => showProblem(''));

// The first click changes the page, so the second would hit Resume, or the button that has moved under the pointer.
document.addEventListener(
  'click',
  (event) => {
    if (event.detail > 1 && event.target.closest('button')) event.stopPropagation();
  },
  { capture: true },
);
onStoreChosen(
  () => state.store,
  (name) => send('store', { name }),
);
byId('stop').addEventListener('click', () => send('stop'));
byId('all').addEventListener('click', () => {
  const possible = scenarioNow().protections.filter(({ unavailable }) => unavailable === undefined);
  void run(possible.map(({ name }) => name));
});
window.addEventListener('hashchange', () => {
  // Only a lost connection, or a store that has not opened, concerns every scenario.
  if (events.readyState === EventSource.OPEN && state.scenarios.length > 0) showProblem('');
  change(show);
});
show();
