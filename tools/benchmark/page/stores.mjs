import { ms, times, us } from '../support/format.mjs';
import { isOurs, markdownTable } from './markdown.mjs';

/** Our stores: each beside the bare commands that its server needs at the least. */
export function stores({ results }) {
  const groups = ['redis', 'redlock', 'postgres', 'mysql', 'sqlite', 'etcd', 'zookeeper'].flatMap((name) =>
    results[name].results ? [[name, results[name]]] : Object.values(results[name]).map((group) => [name, group]),
  );
  const ours = groups.flatMap(([server, group]) =>
    Object.entries(group.results)
      .filter(([name]) => isOurs(name))
      .map(([name, result]) => ({ name, label: labelOf(name, server), base: group.base, ...result })),
  );
  const bars = ours.map(({ label, ratio: { median } }) => ({
    name: label,
    value: median,
    label: times(median),
    kind: 'ours',
  }));
  const rows = ours.map(({ name, label, base, ratio, microseconds }) => [
    label,
    us(microseconds.median),
    times(ratio.median),
    base,
    ms(results.takeover.results[name].median),
  ]);
  const head = ['store', 'a free lock takes', 'to the bare commands', 'which are', 'free after its holder was killed'];
  return {
    charts: { stores: { title: 'A free lock: time to the bare commands of its server (less is better)', bars } },
    table: markdownTable(head, rows),
  };
}

const labelOf = (name, server) => /\((.*)\)/.exec(name)?.[1] ?? server;
