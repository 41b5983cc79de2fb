import { expect, it } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { until } from '../../support/time.js';

/** The rows of `ipcs` for the System V segments. Each ends with the process that has created it, and its last user. */
const segments = (): string[][] =>
  execFileSync('ipcs', ['-m', '-p'], { encoding: 'utf8' })
    .split('\n')
    .map((line) => line.trim().split(/\s+/));
const idOf = (row: string[]): string => row.slice(0, -1).join();

/** The POSIX segments that a process has mapped, on Linux. */
function sharedFilesOf(pid: number): string[] {
  const maps = `/proc/${pid}/maps`;
  return existsSync(maps) ? (readFileSync(maps, 'utf8').match(/\/dev\/shm\/\S+/g) ?? []) : [];
}

it('a test server of PostgreSQL that is killed leaves no shared memory behind', async () => {
  const others = new Set(segments().map(idOf));
  const server = await PostgresServer.start();
  const ownSegments = (pid: number) => segments().filter((row) => row.at(-2) === String(pid) && !others.has(idOf(row)));
  try {
    for (const end of [() => server.restart(), () => server.kill()]) {
      const { pid } = server;
      const files = sharedFilesOf(pid);
      expect(ownSegments(pid)).toHaveLength(1);
      await end();
      // A process that has been killed detaches a moment later.
      await until(() => ownSegments(pid).length === 0, 5_000);
      expect(files.filter((file) => existsSync(file))).toEqual([]);
    }
  } finally {
    await server.stop();
  }
});
