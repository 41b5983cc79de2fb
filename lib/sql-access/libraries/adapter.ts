import { has, type Client, type SqlAdapter } from './common/client.js';

export function adapter(db: unknown): Client | undefined {
  if (!has<SqlAdapter>(db, 'query', 'execute') || typeof db.dialect !== 'string') return undefined;
  return {
    name: 'an adapter',
    database: db.dialect,
    placeholders: 'native',
    query: ({ sql, values }) => db.query(sql, values),
    execute: ({ sql, values }) => db.execute(sql, values),
    transaction: () => ({ connection: db, origin: db, isKnownOpen: false, mayNestQueries: true }),
  };
}
