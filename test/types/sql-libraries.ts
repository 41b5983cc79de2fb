// The objects of each supported library are accepted as they are typed.
import type { EntityManager, MikroORM } from '@mikro-orm/core';
import type Database from 'better-sqlite3';
import type { BetterSQLite3Database } from 'drizzle-orm/better-sqlite3';
import type { NodePgDatabase, NodePgTransaction } from 'drizzle-orm/node-postgres';
import type { Knex } from 'knex';
import type { Kysely, Transaction as KyselyTransaction } from 'kysely';
import type { PoolConnection } from 'mysql2/promise';
import type { PoolOwner, PostgresStoreOptions } from 'nestjs-distributed-lock/postgres';
import type { SqlClient } from 'nestjs-distributed-lock/transaction';
import type { PoolClient, PoolConfig } from 'pg';
import type { Sequelize, Transaction } from 'sequelize';
import type { DataSource, EntityManager as Manager, QueryRunner } from 'typeorm';

type Accepts<Parameter, Arguments extends readonly Parameter[]> = Arguments;
type None = Record<string, never>;

export type Owners = Accepts<PoolOwner, [DataSource, NodePgDatabase, Knex, MikroORM, EntityManager, Sequelize]>;

export type Clients = Accepts<
  SqlClient,
  [
    ...Owners,
    PoolClient,
    PoolConnection,
    Database.Database,
    Manager,
    QueryRunner,
    NodePgTransaction<None, None>,
    BetterSQLite3Database,
    Knex.Transaction,
    Kysely<unknown>,
    KyselyTransaction<unknown>,
    Transaction,
  ]
>;

// @ts-expect-error Kysely does not reveal its settings.
export type NotAnOwner = Accepts<PoolOwner, [Kysely<unknown>]>;

export type Connections = Accepts<PostgresStoreOptions['connection'], [PoolConfig]>;
