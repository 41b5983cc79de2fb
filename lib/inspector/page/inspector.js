import { byId, make, write } from './dom.js';
import { showLocks } from './locks.js';
import { ReleaseDialog } from './release.js';
import { showJobs, showLeaders, showRecent } from './side.js';

const MIN_REFRESH_INTERVAL_MS = 2_000;

const find = byId('find');
const pause = byId('pause');
const query = { order: 'age', page: 0 };
let timer;
let latest = 0;

const send = (path, body) =>
  fetch(new URL(path, import.meta.url), {
    method: 'POST',
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(body),
    // A paused instance never responds, and the next request may reach another one.
    signal: AbortSignal.timeout(10_000),
  });

const dialog = new ReleaseDialog(send, (key) => {
  write(byId('news'), `${key} was released.`);
  void refresh();
});

async function refresh() {
  clearTimeout(timer);
  latest += 1;
  const number = latest;
  const since = performance.now();
  const { store, prefix } = find.elements;
  const problem = await load({ ...query, prefix: prefix.value, ...(store.value && { store: store.value }) }, number);
  // A newer request has superseded this one.
  if (number !== latest) return;
  byId('problem').hidden = problem === undefined;
  write(byId('problem'), problem ?? '');
  document.body.classList.toggle('stale', problem !== undefined);
  // Refresh less often when responses are slow, to limit the load on the application.
  const wait = Math.max(MIN_REFRESH_INTERVAL_MS, 5 * (performance.now() - since));
  if (pause.ariaPressed === 'false' && !document.hidden) timer = setTimeout(refresh, wait);
}

/** Loads and renders the state. Returns an error message if that fails. */
async function load(request, number) {
  try {
    const response = await send('state', request);
    if (!response.ok) return `The request failed (status ${response.status}). Sign in again and reload the page.`;
    const state = await response.json();
    if (number === latest) show(state, request);
    const { unavailable } = state.locks;
    return unavailable && `The store is not responding (${unavailable}). Retrying.`;
  } catch {
    return 'The application is not responding. Retrying.';
  }
}

function show(state, { prefix }) {
  showStores(state.stores);
  write(byId('instance'), `Served by ${state.instance}`);
  const store = find.elements.store.value;
  if (state.locks.rows) {
    query.page = state.locks.page;
    showLocks(state, prefix, (lock) => dialog.open({ ...lock, store }));
  }
  showRecent(state);
  showLeaders(state.leaders);
  byId('more-leaders').hidden = !state.moreLeaders;
  showJobs(state);
  byId('more-jobs').hidden = !state.moreJobs;
}

function showStores(stores) {
  const select = find.elements.store;
  byId('stores').hidden = stores.length < 2;
  if (select.options.length > 0) return;
  select.append(...stores.map(({ name, backend }) => make('option', { value: name }, `${name} (${backend})`)));
}

function markOrder() {
  for (const button of document.querySelectorAll('[data-order]')) {
    const chosen = button.dataset.order === query.order;
    const sort = button.dataset.order === 'remaining' ? 'ascending' : 'descending';
    button.closest('th').ariaSort = chosen ? sort : 'none';
  }
}

find.addEventListener('submit', (event) => event.preventDefault());
find.addEventListener('input', () => {
  query.page = 0;
  clearTimeout(timer);
  timer = setTimeout(refresh, 200);
});
for (const button of document.querySelectorAll('[data-order]')) {
  button.addEventListener('click', () => {
    Object.assign(query, { order: button.dataset.order, page: 0 });
    markOrder();
    void refresh();
  });
}
for (const button of document.querySelectorAll('[data-step]')) {
  button.addEventListener('click', () => {
    query.page += Number(button.dataset.step);
    void refresh();
  });
}
pause.addEventListener('click', () => {
  pause.ariaPressed = String(pause.ariaPressed === 'false');
  void refresh();
});
document.addEventListener('visibilitychange', () => document.hidden || refresh());

markOrder();
void refresh();
