import { byId, make, showAll, write } from './dom.js';
import { count, duration, number, outageOf } from './words.js';

const SVG = 'http://www.w3.org/2000/svg';
const HEIGHT = 20;
const STEP = 5;

export function showRecent({ recent, minutes, instance, stores }) {
  write(byId('recent-about'), `Calls on ${instance} only, in the last ${minutes} minutes.`);
  showAll(byId('recent'), recent, {
    idOf: ({ store, template }) => `${store} ${template ?? ''}`,
    create: () => make('li', {}, make('strong'), chart(minutes), make('span', { class: 'failures' }), make('span')),
    update: (item, row) => {
      const [name, bars, failures, waits] = item.children;
      write(name, (row.template ?? 'Other locks') + placeOf(row, stores));
      drawBars(bars, row.failures);
      bars.classList.toggle(
        'calm',
        row.failures.every((value) => value === 0),
      );
      write(failures, failuresOf(row));
      failures.classList.toggle('lost', row.lost > 0);
      write(
        waits,
        row.acquired === 0
          ? 'never acquired'
          : `${number(row.acquired)} acquired, longest wait ${duration(row.longestWait)}`,
      );
    },
  });
  if (recent.length === 0) byId('recent').replaceChildren(make('li', { class: 'empty' }, 'Nothing was locked.'));
}

function failuresOf({ lost, contended, unavailable }) {
  const parts = [
    [lost, `${number(lost)} lost`],
    [contended, `${count(contended, 'call')} gave up`],
    [unavailable, `${count(unavailable, 'call')} found the store unavailable`],
  ].flatMap(([many, text]) => (many > 0 ? [text] : []));
  return parts.join(', ');
}

/** Screen readers get the totals from the text beside the chart. */
function chart(minutes) {
  const svg = document.createElementNS(SVG, 'svg');
  svg.setAttribute('viewBox', `0 0 ${minutes * STEP} ${HEIGHT}`);
  svg.setAttribute('aria-hidden', 'true');
  for (let minute = 0; minute < minutes; minute += 1) {
    const bar = document.createElementNS(SVG, 'rect');
    bar.setAttribute('x', String(minute * STEP));
    bar.setAttribute('width', String(STEP - 1));
    svg.append(bar);
  }
  return svg;
}

function drawBars(svg, failures) {
  const max = Math.max(5, ...failures);
  failures.forEach((value, minute) => {
    const height = value === 0 ? 1 : Math.max(3, (value / max) * HEIGHT);
    const bar = svg.children[minute];
    bar.setAttribute('height', String(height));
    bar.setAttribute('y', String(HEIGHT - height));
    bar.classList.toggle('some', value > 0);
  });
}

export function showLeaders({ leaders, stores }) {
  showList('leaders', leaders, stores, ({ holder }) => ({
    leader: holder && `${nameOf(holder.holder)}${holder.age === null ? '' : `, for ${duration(holder.age)}`}`,
    vacant: holder === null && 'nobody',
  }));
}

export const nameOf = (instance) => instance ?? 'an unknown instance';

/** @param linesOf returns an item's lines by name. Each is an element, so that a change leaves the others selected */
export function showList(id, items, stores, linesOf, addControls) {
  byId(`${id}-section`).hidden = items.length === 0;
  showAll(byId(id), items, {
    idOf: ({ store, name }) => `${store} ${name}`,
    create: () => make('li', {}, make('strong'), make('div'), make('div')),
    update: (element, item) => {
      const [name, text, controls] = element.children;
      write(name, item.name + placeOf(item, stores));
      const lines = { outage: item.unavailable && outageOf(item.store, item), ...linesOf(item) };
      showAll(
        text,
        Object.entries(lines).filter(([, line]) => line),
        {
          idOf: ([name]) => name,
          create: () => make('span'),
          update: (span, [, line]) => write(span, line),
        },
      );
      addControls?.(item, controls);
    },
  });
}

const placeOf = ({ store }, stores) => (stores.length > 1 ? ` (${store})` : '');
