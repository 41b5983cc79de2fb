import { showCode } from './code.js';
import { byId, make, showAll, write } from './dom.js';
import { number } from './words.js';

/** The table of a scenario's strategies, with their results and source code. */
export class Strategies {
  #scenario;
  #chosen;

  /** @param run called with the name of the strategy to run */
  constructor(run) {
    this.run = run;
  }

  /**
   * @param running the run in progress, which may belong to another scenario
   * @param busy whether starting a run is disabled
   */
  show(scenario, results, running, busy) {
    if (this.#scenario?.name !== scenario.name) this.#begin(scenario);
    const { protections, figures } = scenario;
    const isEmpty = ({ name, rare }) =>
      rare && !results.some((result) => result.scenario === scenario.name && result.figures[name] > 0);
    figures.forEach((figure, index) => (byId('columns').cells[index + 1].hidden = isEmpty(figure)));
    showAll(byId('rows'), protections, {
      idOf: ({ name }) => `${scenario.name} ${name}`,
      create: ({ name, title, unavailable }) => this.#row(name, title, unavailable),
      update: (row, { name, unavailable }) => {
        const isThis = (run) => run?.scenario === scenario.name && run.protection === name;
        const runs = isThis(running);
        const result = results.find(isThis);
        row.classList.toggle('running', runs);
        figures.forEach((figure, index) => {
          const cell = row.cells[index + 1];
          write(cell, textOf(result?.figures[figure.name], figure));
          cell.hidden = isEmpty(figure);
        });
        showVerdict(row.cells[figures.length + 1], result);
        const button = row.querySelector('.run');
        button.disabled = busy || unavailable !== undefined;
        write(button, runs ? 'Running …' : 'Run');
      },
    });
  }

  /** Shows the source code of a strategy. */
  async choose(name) {
    const { name: scenario, protections } = this.#scenario;
    this.#chosen = `${scenario} ${name}`;
    for (const row of byId('rows').children) {
      if (row.dataset.id === this.#chosen) row.querySelector('.strategy').setAttribute('aria-current', 'true');
      else row.querySelector('.strategy').removeAttribute('aria-current');
    }
    write(byId('source-title'), `Code: ${protections.find((each) => each.name === name).title}`);
    const chosen = this.#chosen;
    const code = await (await fetch(`code/${scenario}/${name}`)).text();
    if (chosen === this.#chosen) showCode(byId('code'), code);
  }

  #begin(scenario) {
    this.#scenario = scenario;
    write(byId('title'), scenario.title);
    write(byId('why'), scenario.why);
    write(byId('lesson'), scenario.lesson);
    write(byId('settings'), scenario.settings);
    const titles = ['Strategy', ...scenario.figures.map(({ title }) => title), scenario.fault];
    byId('columns').replaceChildren(
      ...titles.map((title) => make('th', { scope: 'col' }, title)),
      // The column of run buttons needs no header.
      make('td'),
    );
    byId('rows').replaceChildren();
    queueMicrotask(() => this.choose(scenario.protections[0].name));
  }

  #row(name, title, unavailable) {
    const strategy = make(
      'button',
      { type: 'button', class: 'strategy' },
      unavailable ? `${title} (${unavailable})` : title,
    );
    const run = make('button', { type: 'button', class: 'run', 'aria-label': `Run: ${title}` });
    strategy.addEventListener('click', () => this.choose(name));
    run.addEventListener('click', () => this.run(name));
    const { figures, fault } = this.#scenario;
    const labels = [...figures.map(({ title }) => title), fault];
    const cells = labels.map((label) => make('td', { 'data-label': label }));
    return make('tr', {}, make('td', {}, strategy), ...cells, make('td', {}, run));
  }
}

function textOf(value, { unit }) {
  if (value === undefined) return '';
  return unit === undefined ? number(value) : `${number(value)}${unit.startsWith('/') ? '' : ' '}${unit}`;
}

/** A run without faults proves nothing if it has not gone as planned. */
function showVerdict(cell, result) {
  const [mark, sign] = result?.faults > 0 ? ['bad', '✗'] : result?.problems.length === 0 ? ['good', '✓'] : ['', '?'];
  cell.className = mark;
  write(cell, result === undefined ? '' : `${number(result.faults)} ${sign}`);
}
