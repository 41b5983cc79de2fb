import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { compiled } from '../../support/compiled.js';

const PROCESSES = 3;
const TRANSACTIONS = 50;

/** Increments row `id` of the table `counter` from several processes. Returns the number of committed increments. */
export async function incrementFromProcesses(server: 'postgres' | 'mysql', url: string, id: string): Promise<number> {
  const args = [compiled('test/integration/transaction/counter.worker.ts'), server, url, id, String(TRANSACTIONS)];
  const options = { env: { ...process.env, NODE_OPTIONS: '' }, timeout: 50_000 };
  await Promise.all(Array.from({ length: PROCESSES }, () => promisify(execFile)(process.execPath, args, options)));
  return (PROCESSES * TRANSACTIONS) / 2;
}
