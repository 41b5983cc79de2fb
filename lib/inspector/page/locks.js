import { byId, make, showAll, write } from './dom.js';
import { count, duration, keyOf, number } from './words.js';

const MAX_SHOWN_HOLDERS = 4;
const COLUMNS = [
  ['key', 'Key'],
  ['holder', 'Holder'],
  ['number', 'Held for'],
  ['number', 'Remaining'],
  ['number', 'Waiting'],
  ['mode', 'Mode'],
  ['number token', 'Token'],
  ['action', ''],
];

export function showLocks({ locks, keys }, search, onRelease) {
  showAll(byId('rows'), locks.rows, {
    idOf: ({ id }) => id,
    create: () => {
      const cells = COLUMNS.map(([name, label]) => make('td', { class: name, role: 'cell', 'data-label': label }));
      const row = make('tr', { role: 'row' }, ...cells);
      const button = make('button', { type: 'button' }, 'Release…');
      button.addEventListener('click', () => row.release());
      cells.at(-1).append(button);
      return row;
    },
    update: (row, lock) => {
      row.release = () => onRelease(lock);
      const [key, holder, age, remaining, waiting, mode, token, action] = row.cells;
      write(key, keyOf(lock));
      key.classList.toggle('hidden-key', lock.shows === 'hash');
      write(holder, holdersOf(lock));
      write(age, duration(lock.age));
      write(remaining, duration(lock.remaining));
      write(waiting, callsOf(lock.waiting));
      waiting.classList.toggle('some', lock.waiting.calls > 0);
      write(mode, modeOf(lock));
      write(token, lock.token ?? '–');
      action.firstChild.disabled = false;
      action.firstChild.hidden = lock.acquisitions === null;
      action.firstChild.setAttribute('aria-label', `Release ${key.textContent}, held by ${holdersOf(lock)}`);
    },
  });
  write(byId('sum'), locks.unlisted && locks.total === 0 ? '' : sumOf(locks));
  byId('waiting-about').hidden = locks.waiting.isExact;
  showPages(locks);
  const empty = byId('empty');
  empty.hidden = locks.total > 0;
  write(empty, emptyText(locks, search, keys));
  const keyLabel = locks.unlisted ? 'Whole key' : 'Key begins with';
  write(byId('prefix-label'), keys ? keyLabel : 'Template or whole key');
}

export function clearLocks() {
  byId('rows').replaceChildren();
  write(byId('sum'), '');
  for (const id of ['empty', 'pages', 'waiting-about']) byId(id).hidden = true;
}

function holdersOf({ holders }) {
  const names = holders.map(({ holder }) => holder ?? 'unknown');
  const more = names.length - MAX_SHOWN_HOLDERS;
  return [...names.slice(0, MAX_SHOWN_HOLDERS), ...(more > 0 ? [`and ${number(more)} more`] : [])].join('\n');
}

function callsOf({ calls, isExact }) {
  if (isExact) return count(calls, 'call');
  return calls === 0 ? 'unknown' : `${number(calls)}+ calls`;
}

function modeOf({ mode, limit, holders }) {
  return mode === 'permits' ? `${holders.length} of ${limit} permits` : mode;
}

function sumOf({ total, more, waiting }) {
  const locks = `${more ? 'at least ' : ''}${count(total, 'lock')}`;
  if (total === 0) return locks;
  if (!waiting.isExact && waiting.calls === 0) return `${locks}, waiting calls unknown`;
  return `${locks}, ${waiting.isExact ? '' : 'at least '}${count(waiting.calls, 'call')} waiting`;
}

function showPages({ rows, page, pages, total }) {
  const nav = byId('pages');
  nav.hidden = pages < 2;
  const size = page === pages - 1 ? total - rows.length : page * rows.length;
  write(byId('page'), `${number(size + 1)} to ${number(size + rows.length)} of ${number(total)}`);
  const [previous, next] = nav.querySelectorAll('button');
  previous.disabled = page === 0;
  next.disabled = page === pages - 1;
}

function emptyText({ unlisted }, search, keys) {
  if (unlisted && (search === '' || !keys))
    return 'This store cannot list its keys. Type a whole key to see who holds it.';
  if (unlisted) return 'Nobody holds this key.';
  if (!keys && search !== '') return 'No lock matches. Keys are hidden: type the start of a template, or a whole key.';
  return search === ''
    ? 'No lock is held.'
    : 'No held lock has a key with this prefix. A wildcard works only at the end.';
}
