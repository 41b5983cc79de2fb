// A repeat gets the bytes that the first call returned. Takes the URL of a PostgreSQL server.
import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { postgresSchema } from 'nestjs-distributed-lock/postgres';
import { onceInTransaction } from 'nestjs-distributed-lock/transaction';
import pg from 'pg';

const client = new pg.Client(process.argv[2]);
await client.connect();
for (const statement of postgresSchema({ feature: 'once' })) await client.query(statement);

await client.query('BEGIN');
const key = randomUUID();
const receipt = async () => [...(await onceInTransaction(client, key, () => randomBytes(32))).result];
assert.deepEqual(await receipt(), await receipt());
await client.end();
