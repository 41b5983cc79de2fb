import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';

// Below those that systems give to outgoing connections, which would take a port again before its server listens, or
// restarts.
const FIRST_PORT = 10_000;
const LAST_PORT = 32_000;

// Each worker has ports of its own, and takes one after the other: a port may be free only because its server does not
// listen yet, or restarts.
const MOST_WORKERS = 16;
const PORTS = Math.floor((LAST_PORT - FIRST_PORT) / MOST_WORKERS);
const FIRST_OF_WORKER = FIRST_PORT + (Number(process.env['JEST_WORKER_ID'] ?? 0) % MOST_WORKERS) * PORTS;
let next = randomInt(PORTS);

export async function freePort(): Promise<number> {
  for (;;) {
    const server = createServer().listen(FIRST_OF_WORKER + (next++ % PORTS), '127.0.0.1');
    try {
      await once(server, 'listening');
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') continue;
      throw error;
    }
    const { port } = server.address() as AddressInfo;
    server.close();
    await once(server, 'close');
    return port;
  }
}

/** Whether somebody listens on `port`. */
export async function isListening(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
