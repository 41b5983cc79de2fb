import { detailOf } from '../../core/errors/index.js';
import { optionError } from '../../core/options/index.js';
import type { Query, ServerDdl, SqlObject, TableFault } from './declaration.js';
import { tableError, type TableUser } from './table-errors.js';

export function faultOf({ faults }: ServerDdl, error: unknown): TableFault | undefined {
  const { code, errno } = Object(error) as { code?: unknown; errno?: unknown };
  return faults[String(code)] ?? faults[String(errno)];
}

/** Returns whether an object exists. Throws for a table that cannot exclude callers. */
export async function findObject(
  ddl: ServerDdl,
  query: Query,
  { callSite, set }: TableUser,
  object: Pick<SqlObject, 'kind' | 'name'>,
): Promise<boolean> {
  const found = await ddl.find(query, set, object);
  if (found?.hazard !== undefined) throw optionError(callSite, found.hazard);
  return found !== undefined;
}

/**
 * Creates the missing objects of a feature, and verifies that the session can use all of them.
 *
 * @param query must not run in a transaction of the application
 * @param beforeCreate may throw. Its result is called once the missing objects have been created
 */
export async function ensureTables(
  ddl: ServerDdl,
  query: Query,
  user: TableUser,
  { createTable, address }: { readonly createTable: boolean; readonly address: string },
  beforeCreate?: (names: readonly string[], description: string) => () => void,
): Promise<void> {
  const { set } = user;
  const objects = ddl.objects(set);
  const at = (some: readonly SqlObject[]): string =>
    `${some.map(({ name }) => ddl.quote(set, name)).join(', ')} at ${address}`;
  const explained = <T>(work: Promise<T>, problem: string): Promise<T> =>
    work.catch((error: unknown) => {
      const fault = faultOf(ddl, error);
      // No cause, because mysql2's error contains the statement.
      throw fault ? tableError(user, fault, `${problem}: ${detailOf(error)}`) : error;
    });

  const missing: SqlObject[] = [];
  for (const object of objects) {
    if (!(await explained(findObject(ddl, query, user, object), `cannot use ${at([object])}`))) missing.push(object);
  }
  if (missing.length > 0) {
    const problem = `cannot find ${at(missing)}`;
    if (!createTable) throw tableError(user, 'missing', `${problem}, and createTable is false`);
    const onCreated = beforeCreate?.(
      missing.map(({ name }) => name),
      at(missing),
    );
    for (const text of ddl.create(set, missing)) await explained(query(text), `${problem}, and CREATE failed`);
    onCreated?.();
    // An event trigger may have changed the new tables.
    for (const object of missing) await findObject(ddl, query, user, object);
  }
  for (const object of objects) {
    const problem = await explained(ddl.probe(query, set, object), `cannot use ${at([object])}`);
    if (problem !== undefined) throw tableError(user, 'denied', `${problem} at ${address}`);
  }
}
