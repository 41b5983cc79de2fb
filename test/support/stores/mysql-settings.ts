import mysql from 'mysql2';
import type { LockStore } from '../../../lib/core/contract/index.js';
import type { StoreConformance } from '../../../lib/testing/index.js';

/** As mysql's documentation shows how to write placeholders by names. */
function byNames(text: string, values: object): string {
  return text.replace(/:(\w+)/g, (written, name: string) =>
    Object.hasOwn(values, name) ? mysql.escape((values as Record<string, string>)[name]) : written,
  );
}

/** mysql2 set up in every way that changes what it makes of a row. */
export function mysqlSettings(
  uri: string,
  store: (pool: mysql.Pool, timeout: number) => LockStore,
): StoreConformance['clientSettings'] {
  const settings: Record<string, mysql.PoolOptions> = {
    'typeCast: false': { typeCast: false },
    'a typeCast function': { typeCast: () => ({}) },
    'supportBigNumbers, bigNumberStrings': { supportBigNumbers: true, bigNumberStrings: true },
    rowsAsArray: { rowsAsArray: true },
    'dateStrings, decimalNumbers': { dateStrings: true, decimalNumbers: true },
    'namedPlaceholders, nestTables': { namedPlaceholders: true, nestTables: true },
    'nestTables with a separator': { nestTables: '_' },
    'multipleStatements, stringifyObjects': { multipleStatements: true, stringifyObjects: true },
    'charset latin1': { charset: 'latin1' },
    'without FOUND_ROWS': { flags: ['-FOUND_ROWS'] },
    'another time zone': { timezone: '+05:30' },
    'queryFormat, by names': { queryFormat: byNames },
    disableEval: { disableEval: true, typeCast: () => ({}) },
  };
  return Object.fromEntries(
    Object.entries(settings).map(([name, options]) => [
      name,
      (timeout, onEnd) => {
        const pool = mysql.createPool({ uri, connectionLimit: 10, ...options });
        onEnd(() => pool.promise().end());
        // A process that has read the same columns before reads them by what was made of them then.
        mysql.clearParserCache();
        onEnd(() => mysql.clearParserCache());
        return store(pool, timeout);
      },
    ]),
  );
}
