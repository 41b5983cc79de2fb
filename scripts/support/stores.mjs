import { readFileSync } from 'node:fs';

/**
 * Each store, by the name of its folder, subpath and documentation page:
 *
 * - `clients`: the packages that it may import; `helpers`: further ones, which come with ours
 * - `programs`: the servers' programs that its tests start, with the packages that install them; the first is the store's own server
 * - `url`: an example for the variable TEST_<NAME>_URL; `protocol`: what such a URL begins with
 * - `documented`: its rows in the table of guarantees, each with the options of the store
 * - `variants`: the runs of the conformance suite. `base` stands for a kind of store, and runs all groups in every run.
 */
export const STORES = JSON.parse(readFileSync(new URL('../stores.json', import.meta.url), 'utf8'));

/** The programs of a store, or of all. */
export function programsOf(...names) {
  const wanted = names.length > 0 ? names : Object.keys(STORES);
  return [...new Set(wanted.flatMap((name) => Object.keys(STORES[name]?.programs ?? {})))];
}

export const urlVariable = (name) => `TEST_${name.toUpperCase()}_URL`;

/**
 * Every store in every mode, under the name that its row has. None is opened.
 *
 * @param load imports a store by its name
 */
export async function documentedStores(load) {
  const rows = [];
  for (const [name, { documented }] of Object.entries(STORES)) {
    const { [`${name}Store`]: factory } = await load(name);
    for (const [row, options] of Object.entries(documented)) {
      rows.push({ name: row, guarantees: factory(options).guarantees });
    }
  }
  return rows;
}
