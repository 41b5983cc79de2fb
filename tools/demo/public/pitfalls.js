import { showCode } from './code.js';
import { byId, make } from './dom.js';
import { send } from './send.js';
import { number } from './words.js';

/** Renders a card for each pitfall, with a button that runs it. */
export async function showPitfalls() {
  const list = byId('mistakes');
  if (list.children.length > 0) return;
  const pitfalls = await (await fetch('pitfalls')).json();
  list.replaceChildren(...pitfalls.map((pitfall) => make('li', {}, card(pitfall))));
}

function card({ name, title, damage, cure, code }) {
  const button = make('button', { type: 'button' });
  const label = (text) => {
    button.textContent = text;
    button.ariaLabel = `${text}: ${title}`;
  };
  label('Try it');
  const sides = [make('dl'), make('dl')];
  const source = make('pre', { tabindex: '0', 'aria-label': `Code: ${title}` });
  showCode(source, code);
  button.addEventListener('click', async () => {
    if (button.ariaDisabled) return;
    // `disabled` would drop the focus.
    button.ariaDisabled = 'true';
    label('Running …');
    const response = await send(`pitfalls/${name}`);
    if (response !== undefined) showSides(sides, JSON.parse(response));
    button.ariaDisabled = null;
    label('Try it again');
  });
  const side = (heading, text, figures) => make('div', {}, make('h4', {}, heading), make('p', {}, text), figures);
  return make(
    'section',
    { 'data-name': name, 'aria-label': title },
    make('div', { class: 'title' }, make('h3', {}, title), button),
    side('Wrong', damage, sides[0]),
    side('Right', cure, sides[1]),
    make('details', {}, make('summary', {}, 'The code'), source),
  );
}

/** Renders both results, and marks only the values that differ. */
function showSides(lists, { wrong, right }) {
  [wrong, right].forEach((figures, side) => {
    const rows = Object.entries(figures).flatMap(([name, value]) => {
      const same = valueOf(wrong[name]) === valueOf(right[name]);
      const [mark, sign] = same ? ['', ''] : side === 0 ? ['bad', ' ✗'] : ['good', ' ✓'];
      return [make('dt', {}, wordsOf(name)), make('dd', { class: mark }, valueOf(value) + sign)];
    });
    lists[side].replaceChildren(...rows);
  });
}

/** Converts `lockedForever` to `locked forever`. */
const wordsOf = (name) => name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

function valueOf(value) {
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  return Array.isArray(value) ? value.join(', ') : number(value);
}
