import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';

// Below the ephemeral range, where an outgoing connection could take the port while its server starts or restarts.
const FIRST_PORT = 10_000;
const LAST_PORT = 32_000;

// Each Jest worker uses its own range in sequence, because a port also looks free while its server starts or restarts.
const MAX_WORKERS = 16;
const PORTS = Math.floor((LAST_PORT - FIRST_PORT) / MAX_WORKERS);
const FIRST_OF_WORKER = FIRST_PORT + (Number(process.env['JEST_WORKER_ID'] ?? 0) % MAX_WORKERS) * PORTS;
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

/** Returns whether `port` accepts connections. */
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
