// What the sections of "SQL libraries" take for granted: an application that uses the library as its manual shows.

export interface SqlApplication {
  /** Source code that exports `DatabaseModule`. It can use Nest's `Module`, and `url` for the database. */
  readonly database: string;
  /** Statements that declare what the example of a transaction uses. `app` is the running application. */
  readonly given: string;
}

/** Returns the source of a `DatabaseModule` that provides the expression `value` under `token`. */
const providing = (token: string, value: string) => `
  @Module({ providers: [{ provide: ${token}, useFactory: () => ${value} }], exports: [${token}] })
  export class DatabaseModule {}`;

export const PRISMA_SCHEMA = `
generator client {
  provider = "prisma-client"
  output   = "generated"
}

datasource db {
  provider = "postgresql"
}

model Account {
  id      Int @id
  balance Int

  @@map("account")
}
`;

/** The applications, by the heading of their section. TypeORM and Sequelize synchronize their schema at start-up. */
export const SQL_APPLICATIONS: Readonly<Record<string, SqlApplication>> = {
  TypeORM: {
    database: `
      import { TypeOrmModule } from '@nestjs/typeorm';
      import { Column, DataSource, Entity, PrimaryColumn } from 'typeorm';

      @Entity()
      export class Account {
        @PrimaryColumn() id!: number;
        @Column() balance!: number;
      }

      @Module({ imports: [TypeOrmModule.forRoot({ type: 'postgres', url, entities: [Account], synchronize: true })] })
      export class DatabaseModule {}`,
    given: 'const dataSource = app.get(DataSource);',
  },
  Prisma: {
    database: `
      import { PrismaPg } from '@prisma/adapter-pg';
      import { PrismaClient } from '../generated/client.js';
      ${providing('PrismaClient', 'new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) })')}`,
    // Prisma loads its query compiler at the first query, which must not count against the short `wait`.
    given: `
      const prisma = app.get<PrismaClient>(PrismaClient);
      await prisma.account.count();`,
  },
  Drizzle: {
    database: `
      import { eq } from 'drizzle-orm';
      import { drizzle, type NodePgDatabase } from 'drizzle-orm/node-postgres';
      import { integer, pgTable } from 'drizzle-orm/pg-core';

      export const accounts = pgTable('account', { id: integer().primaryKey(), balance: integer().notNull() });

      export class DatabaseService {
        db!: NodePgDatabase;
        onModuleInit() {
          this.db = drizzle(url);
        }
      }

      @Module({ providers: [DatabaseService] })
      export class DatabaseModule {}`,
    given: 'const { db } = app.get(DatabaseService);',
  },
  MikroORM: {
    database: `
      import { Entity, PrimaryKey, Property } from '@mikro-orm/decorators/legacy';
      import { MikroOrmModule } from '@mikro-orm/nestjs';
      import { MikroORM, PostgreSqlDriver } from '@mikro-orm/postgresql';

      @Entity()
      export class Account {
        @PrimaryKey({ type: 'integer' }) id!: number;
        @Property({ type: 'integer' }) balance!: number;
      }

      @Module({ imports: [MikroOrmModule.forRoot({ driver: PostgreSqlDriver, clientUrl: url, entities: [Account] })] })
      export class DatabaseModule {}`,
    // As in a request whose guard has loaded the entity.
    given: `
      const orm = { em: app.get(MikroORM).em.fork() };
      await orm.em.findOneOrFail(Account, id);`,
  },
  Sequelize: {
    database: `
      import { SequelizeModule } from '@nestjs/sequelize';
      import { Column, Model, Sequelize, Table } from 'sequelize-typescript';

      @Table({ tableName: 'account', timestamps: false })
      export class Account extends Model {
        @Column declare balance: number;
      }

      @Module({
        imports: [
          SequelizeModule.forRoot({ dialect: 'postgres', uri: url, autoLoadModels: true, sync: { alter: true }, logging: false }),
          SequelizeModule.forFeature([Account]),
        ],
      })
      export class DatabaseModule {}`,
    given: 'const sequelize = app.get(Sequelize);',
  },
  Knex: {
    database: `
      import createKnex, { type Knex } from 'knex';
      ${providing("'KNEX'", "createKnex({ client: 'pg', connection: url })")}`,
    given: "const knex = app.get<Knex>('KNEX');",
  },
  Kysely: {
    database: `
      import { Kysely, PostgresDialect } from 'kysely';
      import { Pool } from 'pg';
      ${providing('Kysely', 'new Kysely({ dialect: new PostgresDialect({ pool: new Pool({ connectionString: url }) }) })')}`,
    given: 'const db = app.get<Kysely<{ account: { id: number; balance: number } }>>(Kysely);',
  },
  pg: {
    database: `
      import { Pool } from 'pg';
      ${providing('Pool', 'new Pool({ connectionString: url })')}`,
    given: 'const pool = app.get(Pool);',
  },
  mysql2: {
    database: `
      import { createPool, type Pool } from 'mysql2/promise';
      ${providing("'MYSQL'", 'createPool(url)')}`,
    given: "const pool = app.get<Pool>('MYSQL');",
  },
};
