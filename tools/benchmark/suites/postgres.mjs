import { uncontended } from '../support/uncontended.mjs';
import { printUncontended } from '../support/uncontended.table.mjs';

export const title = 'Postgres: taking a free key and releasing it';
export const oneCaller = true;

/** The first of each is what the others are compared with. */
const groups = {
  table: ['bare upsert and delete (postgres)', 'ours (postgres table)', 'ours (postgres row)'],
  advisory: ['bare advisory pair (postgres)', 'ours (postgres advisory)', 'advisory-lock'],
};

export async function run(context) {
  const results = {};
  for (const [name, names] of Object.entries(groups)) results[name] = await uncontended(names, context);
  return results;
}

export const print = (results) => Object.values(results).map(printUncontended).join('\n\n');
