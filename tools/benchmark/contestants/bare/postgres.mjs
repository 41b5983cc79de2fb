import { hash, randomBytes } from 'node:crypto';
import pg from 'pg';

/** The least that a lock table can do, on a warm pool: one upsert, one delete, prepared as ours are. */
export default async function ({ postgresUrl }) {
  const pool = new pg.Pool({ connectionString: postgresUrl });
  await pool.query('CREATE TABLE IF NOT EXISTS bare_lock (key bytea PRIMARY KEY, owner text, expires_at timestamptz)');
  const take = {
    name: 'bare-take',
    text: `INSERT INTO bare_lock VALUES ($1, $2, clock_timestamp() + interval '30 s')
      ON CONFLICT (key) DO UPDATE SET owner = excluded.owner, expires_at = excluded.expires_at
      WHERE bare_lock.expires_at <= clock_timestamp()`,
  };
  const give = { name: 'bare-give', text: 'DELETE FROM bare_lock WHERE key = $1 AND owner = $2' };
  return {
    async withLock(key, body) {
      const values = [hash('sha256', key, 'buffer'), randomBytes(16).toString('hex')];
      await pool.query({ ...take, values });
      try {
        return await body();
      } finally {
        await pool.query({ ...give, values });
      }
    },
    close: () => pool.end(),
  };
}
