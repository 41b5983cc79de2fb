// The transactions of each ORM, with an isolation level and without a callback. `db` is that of `LIBRARIES`.
import { CompiledQuery } from 'kysely';

const prismaLevel = (level) => level?.toLowerCase().replaceAll(/(?:^| )(.)/g, (_, letter) => letter.toUpperCase());
const kyselyLevel = (builder, level) => (level ? builder.setIsolationLevel(level.toLowerCase()) : builder);
const isQuery = (text) => /^\s*SELECT/.test(text);
const rowsOf = (result) => result.rows ?? (Array.isArray(result[0]) ? result[0] : result);

export const ORMS = {
  TypeORM: {
    transaction: (db, level, body) => (level ? db.transaction(level, body) : db.transaction(body)),
    savepoint: (_, manager, body) => manager.transaction(body),
    async begin(db, level) {
      const runner = db.createQueryRunner();
      await runner.startTransaction(level);
      return { tx: runner.manager, commit: () => runner.commitTransaction().finally(() => runner.release()) };
    },
    query: (manager, text) => manager.query(text),
  },
  Prisma: {
    transaction: (db, level, body) => db.$transaction(body, { isolationLevel: prismaLevel(level) }),
    savepoint: (_, tx, body) => tx.$transaction(body),
    query: (tx, text) => tx.$queryRawUnsafe(text),
  },
  Drizzle: {
    transaction: (db, level, body) => db.transaction(body, level && { isolationLevel: level.toLowerCase() }),
    savepoint: (_, tx, body) => tx.transaction(body),
    query: async (tx, text) => rowsOf(await tx.execute(text)),
  },
  Knex: {
    transaction: (db, level, body) => db.transaction(body, { isolationLevel: level?.toLowerCase() }),
    savepoint: (_, trx, body) => trx.transaction(body),
    async begin(db, level) {
      const tx = await db.transaction({ isolationLevel: level?.toLowerCase() });
      return { tx, commit: () => tx.commit() };
    },
    query: async (trx, text) => rowsOf(await trx.raw(text)),
  },
  Kysely: {
    transaction: (db, level, body) =>
      kyselyLevel(db.withTables().transaction(), level).setAccessMode('read write').execute(body),
    async begin(db, level) {
      const tx = await kyselyLevel(db.startTransaction(), level).execute();
      return { tx, commit: () => tx.commit().execute() };
    },
    query: async (trx, text) => (await trx.executeQuery(CompiledQuery.raw(text))).rows,
  },
  MikroORM: {
    transaction: (em, level, body) => em.fork().transactional(body, { isolationLevel: level?.toLowerCase() }),
    savepoint: (_, em, body) => em.transactional(body),
    async begin(em, level) {
      const tx = em.fork();
      await tx.begin({ isolationLevel: level?.toLowerCase() });
      return { tx, commit: () => tx.commit() };
    },
    query: (em, text) => em.execute(text),
  },
  Sequelize: {
    transaction: (db, level, body) => db.transaction(level ? { isolationLevel: level } : {}, body),
    savepoint: (db, transaction, body) => db.transaction({ transaction }, body),
    async begin(db, level) {
      const tx = await db.transaction(level ? { isolationLevel: level } : {});
      return { tx, commit: () => tx.commit() };
    },
    query: (transaction, text) =>
      transaction.sequelize.query(text, { transaction, type: isQuery(text) ? 'SELECT' : 'BULKUPDATE' }),
  },
};

export const ormsAmong = (names) =>
  names.flatMap((name) => {
    const orm = Object.entries(ORMS).find(([each]) => name.includes(each))?.[1];
    return orm && !name.includes('QueryRunner') ? [{ name, orm }] : [];
  });
