import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';

// After a stall of two seconds, a sentinel is in TILT mode, and starts no failover for 30 s.
const WAIT_TIMEOUT_MS = 50_000;
// ms for one command. Longer than the machine may let this process or the server stand still.
const COMMAND_TIMEOUT = 10_000;

/** One command on a connection of its own, past all proxies. Bounded in time. */
export async function ask(port: number, command: string, ...args: readonly string[]): Promise<unknown> {
  const client = new Redis({
    port,
    lazyConnect: true,
    connectTimeout: COMMAND_TIMEOUT,
    commandTimeout: COMMAND_TIMEOUT,
    enableReadyCheck: false,
    retryStrategy: () => null,
    disconnectTimeout: 100,
  });
  client.on('error', () => undefined);
  try {
    return await client.call(command, ...args);
  } finally {
    client.disconnect();
  }
}

/** Asks until the answer is yes; an error is a no. */
export async function eventually(what: string, condition: () => Promise<boolean>, more = () => ''): Promise<void> {
  const deadline = performance.now() + WAIT_TIMEOUT_MS;
  let last: unknown;
  while (!(await condition().catch((error: unknown) => ((last = error), false)))) {
    if (performance.now() > deadline)
      throw new Error(`waited ${WAIT_TIMEOUT_MS} ms in vain for ${what}${more()}`, { cause: last });
    await sleep(50);
  }
}
