import { table, tableBody, type Ddl, type Table, type TableFault, type TableSet } from './declaration.js';

// Keys that differ in case or trailing spaces must stay distinct.
const KEY = 'TEXT NOT NULL COLLATE BINARY';
const PRIMARY_KEY = `${KEY} PRIMARY KEY`;
const TEXT = 'TEXT NOT NULL';
const INTEGER = 'INTEGER NOT NULL';
const storage = 'WITHOUT ROWID';

function sqliteObjects({ feature, tables }: TableSet): Table[] {
  if (feature === 'once')
    return [
      table(tables.lock, { key: PRIMARY_KEY, result: TEXT, expires_at: INTEGER }, { storage, index: 'expires_at' }),
    ];
  const clock = table(tables.clock, { boot: `${TEXT} PRIMARY KEY`, started_at: INTEGER }, { storage });
  if (feature === 'records') {
    const columns = { key: PRIMARY_KEY, owner: 'TEXT', fingerprint: TEXT, response: 'TEXT', expires_at: INTEGER };
    return [table(tables.lock, columns, { storage, index: 'expires_at' }), clock];
  }
  return [
    table(
      tables.lock,
      {
        key: PRIMARY_KEY,
        owner: TEXT,
        label: TEXT,
        holders: 'TEXT',
        fence: INTEGER,
        acquired_at: INTEGER,
        expires_at: INTEGER,
      },
      { storage },
    ),
    table(
      tables.waiter,
      {
        // AUTOINCREMENT would cost a page write, and a new rowid already exceeds all existing ones.
        ticket: 'INTEGER PRIMARY KEY',
        key: KEY,
        owner: `${TEXT} UNIQUE`,
        holder_limit: `${INTEGER} DEFAULT 1`,
        expires_at: INTEGER,
      },
      { index: 'key, ticket' },
    ),
    table(tables.fence, { id: 'INTEGER PRIMARY KEY CHECK (id = 1)', last: INTEGER }),
    clock,
  ];
}

export const sqliteDdl: Ddl<Table> = {
  objects: sqliteObjects,
  create: (_set, tables) =>
    tables.flatMap((each) => {
      const { name, index, storage: clause } = each;
      return [
        `CREATE TABLE IF NOT EXISTS "${name}" ${tableBody(each)}${clause ? ` ${clause}` : ''}`,
        ...(index ? [`CREATE INDEX IF NOT EXISTS "${name}_${index.split(',')[0]}" ON "${name}" (${index})`] : []),
      ];
    }),
};

/** Classifies an error by its message, because SQLite has one result code for all of these. */
export function sqliteFault(says: (text: string) => boolean): TableFault | undefined {
  if (says('no such table')) return 'missing';
  return says('no such column') || says('has no column named') ? 'mismatch' : undefined;
}
