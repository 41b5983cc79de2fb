import { hash, randomBytes } from 'node:crypto';
import mysql from 'mysql2/promise';

/** The least that a lock table can do, on a warm pool: one upsert, one delete. */
export default async function ({ mysqlUrl }) {
  const pool = mysql.createPool(mysqlUrl);
  await pool.query(
    'CREATE TABLE IF NOT EXISTS bare_lock (lock_key BINARY(32) PRIMARY KEY, owner CHAR(32), expires_at DATETIME(6))',
  );
  return {
    async withLock(key, body) {
      const values = [hash('sha256', key, 'buffer'), randomBytes(16).toString('hex')];
      await pool.execute(
        `INSERT INTO bare_lock VALUES (?, ?, SYSDATE(6) + INTERVAL 30 SECOND) ON DUPLICATE KEY UPDATE
          owner = IF(expires_at <= SYSDATE(6), VALUES(owner), owner)`,
        values,
      );
      try {
        return await body();
      } finally {
        await pool.execute('DELETE FROM bare_lock WHERE lock_key = ? AND owner = ?', values);
      }
    },
    close: () => pool.end(),
  };
}
