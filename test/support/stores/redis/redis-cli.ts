import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { binary } from '../../../../tools/servers/binaries.mjs';

/** Runs a shell script in which each `redis-cli` connects to `port`, and returns its output. */
export async function runRedisCli(port: number, script: string): Promise<string> {
  const withPort = script.replaceAll('redis-cli', `"$0" -p ${port}`);
  return (await promisify(execFile)('sh', ['-c', withPort, binary('redis-cli')])).stdout.trim();
}
