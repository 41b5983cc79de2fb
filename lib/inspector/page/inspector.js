import { jobActionOf, releaseOf } from './actions.js';
import { Dialog } from './dialog.js';
import { byId, keepingFocus, make, write } from './dom.js';
import { showJobs } from './jobs.js';
import { clearLocks, showLocks } from './locks.js';
import { send } from './request.js';
import { showLeaders, showRecent } from './side.js';
import { duration, outageOf } from './words.js';

const MIN_REFRESH_INTERVAL_MS = 2_000;

const find = byId('find');
const pause = byId('pause');
const query = { order: 'age', page: 0 };
/** The store from before a reload, until the stores are listed. */
let savedStore;
let timer;
let latest = 0;
/** The request that the rows belong to, and when it was read. */
let shown;
let problem;

const isPaused = () => pause.ariaPressed === 'true';
const change = (render) => keepingFocus(render, fallbackOf);
const fallbackOf = (control) => control.closest('nav:not([hidden])')?.querySelector(':enabled') ?? byId('held-title');

const dialog = new Dialog((news) => {
  write(byId('news'), news ?? '');
  void refresh();
});

function currentRequest() {
  const { store, prefix } = find.elements;
  return { ...query, prefix: prefix.value, store: store.value || savedStore };
}

/** Keeps the search for this tab only. In a URL, a hidden key would reach the history and access logs. */
function withSession(use) {
  try {
    use(sessionStorage, location.pathname);
  } catch {
    // The browser has disabled the storage.
  }
}

/** Cancels the next refresh, and discards the response to one in flight. */
function cancelRefresh() {
  clearTimeout(timer);
  return (latest += 1);
}

async function refresh() {
  const number = cancelRefresh();
  const since = performance.now();
  const request = currentRequest();
  const response = await send('state', request);
  if (number !== latest) return;
  // A deploy may have removed the store.
  if (response.isRefused && savedStore !== undefined) {
    savedStore = undefined;
    return refresh();
  }
  change(() => {
    try {
      show(response, request);
    } catch {
      problem = 'The response was not understood. After a deploy, reload the page.';
      clear();
      markStale('section');
    }
    showStatus();
  });
  // Slow responses lower the rate, to limit the load. Timeouts must not delay the news of a recovery.
  const hasOutage = problem !== undefined || document.querySelector('[data-id=outage]');
  const wait = Math.max(MIN_REFRESH_INTERVAL_MS, hasOutage ? 0 : 5 * (performance.now() - since));
  if (!isPaused() && !document.hidden) timer = setTimeout(refresh, wait);
}

function show({ body: state, problem: failure }, request) {
  for (const section of document.querySelectorAll('.stale')) section.classList.remove('stale');
  if (state?.locks) showSide(state);
  if (state?.locks?.rows) {
    problem = undefined;
    query.page = state.locks.page;
    const store = state.stores.find(({ name }) => name === find.elements.store.value);
    showLocks(state, request.prefix, (lock) => dialog.open(releaseOf(lock, store)));
    shown = { request: JSON.stringify(currentRequest()), readAt: Date.now() - state.age };
  } else {
    problem = state?.locks ? outageOf(find.elements.store.value, state.locks) : failure;
    if (shown?.request !== JSON.stringify(request)) clear();
    markStale(state?.locks ? '#held' : 'section');
  }
}

/** Rendering a row enables its buttons again. */
function markStale(selector) {
  for (const section of document.querySelectorAll(selector)) section.classList.add('stale');
  for (const button of document.querySelectorAll('.stale :is(td, li) button')) button.disabled = true;
  byId('empty').hidden = true;
}

function clear() {
  shown = undefined;
  clearLocks();
}

function showStatus() {
  byId('problem').hidden = problem === undefined;
  write(byId('problem'), problem === undefined ? '' : `${problem} ${isPaused() ? 'Unpause to retry.' : 'Retrying.'}`);
  const age = shown && Date.now() - shown.readAt;
  const read = shown ? `Locks as of ${age < 1_000 ? 'now' : `${duration(age)} ago`}.` : 'No locks have been read yet.';
  write(byId('age'), isPaused() ? `Paused. ${read}` : read);
}

function showSide(state) {
  showStores(state.stores);
  write(byId('instance'), `Served by ${state.instance}`);
  showRecent(state);
  showLeaders(state);
  byId('more-leaders').hidden = !state.moreLeaders;
  showJobs(state, (...action) => dialog.open(jobActionOf(...action)));
  byId('more-jobs').hidden = !state.moreJobs;
}

function showStores(stores) {
  const select = find.elements.store;
  byId('stores').hidden = stores.length < 2;
  if (select.options.length > 0) return;
  select.append(...stores.map(({ name, backend }) => make('option', { value: name }, `${name} (${backend})`)));
  select.value = savedStore ?? stores[0].name;
  savedStore = undefined;
}

function markOrder() {
  for (const button of document.querySelectorAll('[data-order]')) {
    const chosen = button.dataset.order === query.order;
    const sort = button.dataset.order === 'remaining' ? 'ascending' : 'descending';
    button.closest('th').ariaSort = chosen ? sort : 'none';
  }
}

find.addEventListener('submit', (event) => event.preventDefault());
find.addEventListener('input', ({ target }) => {
  query.page = 0;
  withSession((storage, name) => storage.setItem(name, JSON.stringify(currentRequest())));
  cancelRefresh();
  timer = setTimeout(refresh, 200);
  if (target !== find.elements.store) return;
  // Nothing on the page is about the new store, which may take long to respond.
  problem = undefined;
  write(byId('news'), '');
  clear();
  showStatus();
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
    query.page = Math.max(0, query.page + Number(button.dataset.step));
    void refresh();
  });
}
pause.addEventListener('click', () => {
  pause.ariaPressed = String(!isPaused());
  showStatus();
  // A search that has no result yet is still completed.
  if (isPaused() && shown?.request === JSON.stringify(currentRequest())) cancelRefresh();
  else void refresh();
});
document.addEventListener('visibilitychange', () => document.hidden || isPaused() || refresh());
setInterval(showStatus, 1_000);

withSession((storage, name) => {
  ({ store: savedStore, prefix: find.elements.prefix.value = '' } = JSON.parse(storage.getItem(name)) ?? {});
});
markOrder();
void refresh();
