import { chmodSync, chownSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import mysql from 'mysql2/promise';
import pg from 'pg';
import type { ConformanceHooks } from '../../../lib/testing/index.js';
import { createCertificate } from '../certificate.js';
import { cliOutput } from '../cli.js';
import { MysqlBackend } from './mysql-backend.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { PostgresBackend } from './postgres-backend.js';
import { PostgresServer, serverFolder, serverUser } from '../../../tools/servers/postgres-server.js';
import { TcpProxy } from '../../../tools/servers/tcp-proxy.js';

/** A server with the restrictions of a hosted one. The role `app` needs a password and TLS, and has no privileges. */
export interface HostedServer<Backend> {
  /** Connects as the administrator. */
  readonly backend: Backend;
  /** Returns the URL of a role whose password is `secret`, by way of the proxy. */
  readonly urlOf: (role: string) => string;
  /** Runs statements as the role that owns the tables. */
  readonly migrate: (sql: string) => Promise<void>;
  readonly stop: () => Promise<void>;
}

/** Returns the output of `nestjs-distributed-lock schema`. */
export function printedSchema(...args: string[]): Promise<string> {
  return cliOutput('schema', ...args);
}

/**
 * Creates the tables for the role `app`, and returns hooks that do so again after a loss of data, which `app` cannot.
 *
 * @param args the arguments of the `schema` command
 */
export async function migratedHooks(
  { migrate }: HostedServer<unknown>,
  hooks: ConformanceHooks,
  ...args: string[]
): Promise<ConformanceHooks> {
  const schema = await printedSchema(...args, '--grant', 'app');
  await migrate(schema);
  const { loseData } = hooks;
  if (typeof loseData === 'string') return hooks;
  return {
    ...hooks,
    async loseData() {
      await loseData();
      await migrate(schema);
    },
  };
}

/** Creates a certificate in a new folder, with a key that PostgreSQL accepts. */
export async function serverCertificate() {
  const folder = serverFolder('sql-tls-');
  const { key, cert } = await createCertificate(folder);
  const { uid, gid } = serverUser();
  chmodSync(key, 0o600);
  if (uid !== undefined && gid !== undefined) chownSync(key, uid, gid);
  return { folder, key, cert };
}

function withLogin(base: string, role: string, parameters: Record<string, string>): string {
  const url = new URL(base);
  [url.username, url.password] = [role, 'secret'];
  url.search = Object.entries(parameters)
    .map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
    .join('&');
  return url.href;
}

/** The role `migrator` is no superuser. As on Supabase, all that it creates is granted to `anon` by default. */
export async function hostedPostgres(): Promise<HostedServer<PostgresBackend>> {
  const { folder, key, cert } = await serverCertificate();
  const rules = join(folder, 'pg_hba.conf');
  writeFileSync(rules, 'host all postgres 127.0.0.1/32 trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n');
  const server = await PostgresServer.start({
    ssl: 'on',
    ssl_cert_file: cert,
    ssl_key_file: key,
    hba_file: rules,
    password_encryption: 'scram-sha-256',
  });
  const backend = new PostgresBackend(await TcpProxy.start(server.port, '127.0.0.1'), server, new URL(server.url));
  await backend.query(
    [
      ...['migrator', 'app', 'anon'].map((role) => `CREATE ROLE ${role} LOGIN PASSWORD 'secret'`),
      'REVOKE CREATE ON SCHEMA public FROM PUBLIC',
      'GRANT CREATE ON SCHEMA public TO migrator',
      'GRANT CREATE ON DATABASE postgres TO migrator',
      ...['TABLES', 'SEQUENCES', 'FUNCTIONS'].map(
        (kind) => `ALTER DEFAULT PRIVILEGES FOR ROLE migrator IN SCHEMA public GRANT ALL ON ${kind} TO anon`,
      ),
    ].join(';'),
  );
  const urlOf = (role: string) => withLogin(backend.url, role, { sslmode: 'verify-full', sslrootcert: cert });
  return {
    backend,
    urlOf,
    async migrate(sql) {
      const client = new pg.Client(urlOf('migrator'));
      await client.connect();
      await client.query(sql).finally(() => client.end());
    },
    async stop() {
      await backend.stop();
      rmSync(folder, { recursive: true });
    },
  };
}

/** The database is `shop`, because every user has all privileges in one named `test`. */
export async function hostedMysql(): Promise<HostedServer<MysqlBackend>> {
  const { folder, key, cert } = await serverCertificate();
  const server = await MysqlServer.start({ args: [`--ssl-cert=${cert}`, `--ssl-key=${key}`] });
  const target = new URL('/shop', server.url);
  const backend = new MysqlBackend(await TcpProxy.start(server.port, '127.0.0.1'), server, target);
  const execute = async (uri: string, sql: string): Promise<void> => {
    const connection = await mysql.createConnection({ uri, multipleStatements: true });
    await connection.query(sql).finally(() => connection.end());
  };
  await execute(server.url, "CREATE DATABASE shop; CREATE USER app IDENTIFIED BY 'secret' REQUIRE SSL");
  return {
    backend,
    urlOf: (role) => withLogin(backend.url, role, { ssl: JSON.stringify({ ca: readFileSync(cert, 'utf8') }) }),
    migrate: (sql) => execute(target.href, sql),
    async stop() {
      await backend.stop();
      rmSync(folder, { recursive: true });
    },
  };
}
