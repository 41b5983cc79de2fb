// The application's side of a lock in a transaction, which ours shares with the bare commands.
export const DRIVERS = { postgres: 'pg', mysql: 'mysql2/promise' };

const POOLS = {
  async postgres({ postgresUrl }) {
    const { default: pg } = await import(DRIVERS.postgres);
    const pool = new pg.Pool({ connectionString: postgresUrl });
    return { pool, connect: () => pool.connect() };
  },
  async mysql({ mysqlUrl }) {
    const { default: mysql } = await import(DRIVERS.mysql);
    const pool = mysql.createPool(mysqlUrl);
    // The default of PostgreSQL, and what a transaction with several locks needs.
    pool.on('connection', (connection) => connection.query('SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED'));
    return { pool, connect: () => pool.getConnection() };
  },
};

/** Opens a pool on `store`, and runs the statements of `schema`. */
export async function openTransactions(context, store, schema) {
  const { pool, connect } = await POOLS[store](context);
  for (const statement of schema) await pool.query(statement);
  return {
    /** Does not roll back, because an error ends the benchmark. */
    async inTransaction(work) {
      const tx = await connect();
      await tx.query('BEGIN');
      const result = await work(tx);
      await tx.query('COMMIT');
      tx.release();
      return result;
    },
    close: () => pool.end(),
  };
}
