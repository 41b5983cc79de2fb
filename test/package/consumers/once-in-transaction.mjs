// Prints the result of a key, which only the first call chooses. Takes the URL of a PostgreSQL server, and the key.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { serialize } from 'node:v8';
import { postgresSchema } from 'nestjs-distributed-lock/postgres';
import { onceInTransaction } from 'nestjs-distributed-lock/transaction';
import pg from 'pg';

const [url, key] = process.argv.slice(2);
const client = new pg.Client(url);
await client.connect();
for (const statement of postgresSchema({ feature: 'once' })) await client.query(statement);
const once = async (callback) => (await onceInTransaction(client, key, callback)).result;

await client.query('BEGIN');
const { receipt, ...rest } = await once(() => ({ receipt: randomBytes(32), text: 'é茶\ud800', paidAt: new Date() }));
assert(Buffer.isBuffer(receipt));
console.log(receipt.toString('hex'), JSON.stringify(rest));
await client.query('COMMIT');

// Release 0.1.0 has stored results in the format of the runtime.
await client.query('BEGIN');
await client.query('UPDATE distributed_lock_once SET result = $1', [serialize({ paid: 7 }).toString('base64')]);
assert.deepEqual(await once(() => undefined), { paid: 7 });
await client.end();
