import { table } from '../../shared/table.mjs';

const WIDTH = 100;

/**
 * Shows the current step on one line of a terminal, and erases it after the run. A pipe gets only the logs of failed
 * runs.
 */
export class Progress {
  #stream;
  #title = '';
  #logs = [];

  constructor(stream) {
    this.#stream = stream;
  }

  update(event, scenarios) {
    switch (event.type) {
      case 'started': {
        const { title, protections } = scenarios.find(({ name }) => name === event.scenario);
        const index = protections.findIndex(({ name }) => name === event.protection);
        this.#title = `${title.split(':')[0]} ${index + 1}/${protections.length}, ${protections[index].title}`;
        this.#logs = [];
        this.#show(this.#title);
        break;
      }
      case 'step':
        this.#show(`${this.#title}: ${event.text}`);
        break;
      case 'log':
        this.#logs.push(`${event.instance}: ${event.text}\n`);
        break;
      case 'finished':
        if (event.result.ok) this.#show('');
        else this.printLogs();
    }
  }

  /** Prints what the instances logged during the current run. */
  printLogs() {
    this.#show('');
    this.#stream.write(this.#logs.join(''));
  }

  #show(text) {
    if (!this.#stream.isTTY) return;
    this.#stream.cursorTo(0);
    this.#stream.clearLine(0);
    // A line that wraps could not be erased.
    this.#stream.write(text.slice(0, (this.#stream.columns || WIDTH) - 1));
  }
}

/** Prints the table of a scenario and its conclusion. */
export function printResults({ title, why, lesson, settings, protections, figures, fault }, results) {
  const shown = figures.filter(({ name, rare }) => !rare || results.some((result) => result.figures[name] > 0));
  const rows = results.map((result) => {
    return [
      titleOf(result.protection, protections),
      ...shown.map((figure) => cell(result.figures[figure.name], figure)),
      verdict(result),
    ];
  });
  console.log(`\n${title}\n${wrap(why)}\n\n${table(['strategy', ...shown.map(({ title }) => title), fault], rows)}\n`);
  for (const { title, unavailable } of protections) if (unavailable) console.log(`Skipped: ${title}: ${unavailable}.`);
  console.log(`${wrap(settings)}\n${wrap(`Takeaway: ${lesson}`)}`);
  for (const result of results) {
    for (const problem of result.problems)
      console.log(`PROBLEM ${titleOf(result.protection, protections)}: ${problem}`);
  }
}

const titleOf = (protection, protections) => protections.find(({ name }) => name === protection).title;

function cell(value, { unit }) {
  return unit === undefined ? value : `${value}${unit.startsWith('/') ? '' : ' '}${unit}`;
}

const verdict = ({ faults, ok }) => `${faults} ${faults > 0 ? '✗' : ok ? '✓' : '?'}`;

function wrap(text) {
  return text.replaceAll(new RegExp(`(.{1,${WIDTH}})( |$)`, 'g'), '$1\n').trimEnd();
}
