import { expect, it } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createTcpServer, type AddressInfo, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { post } from '../../../tools/demo/src/harness/client.js';
import { useCleanUps } from '../../support/clean-ups.js';

const cleanUps = useCleanUps();
const { signal } = new AbortController();

/** Serves `handler`, except on the first `lost` connections, which stay open like those of a killed instance. */
async function serve(handler: RequestListener, lost = 0): Promise<string> {
  const instance = createServer(handler);
  const sockets: Socket[] = [];
  const balancer = createTcpServer((socket) => {
    if (sockets.push(socket) > lost) instance.emit('connection', socket);
  });
  cleanUps.push(() => {
    balancer.close();
    for (const socket of sockets) socket.destroy();
  });
  await once(balancer.listen(0, '127.0.0.1'), 'listening');
  return `http://127.0.0.1:${(balancer.address() as AddressInfo).port}`;
}

it('repeats a request whose connection is lost, but not one that waits on an instance', async () => {
  const acceptTimeout = 300;
  const bodies: string[] = [];
  const url = await serve((request, response) => {
    const handle = async (body: string) => {
      bodies.push(body);
      await setTimeout(2 * acceptTimeout);
      response.end('sold');
    };
    text(request).then(handle, () => undefined);
  }, 1);
  expect(await post(url, { id: 7 }, { acceptTimeout, signal })).toMatchObject({ status: 200, body: 'sold' });
  expect(bodies).toEqual(['{"id":7}']);
});

it('doubles the time for accepting a request, and reports a timeout as a timeout', async () => {
  const url = await serve(() => undefined, Infinity);
  await expect(post(url, {}, { acceptTimeout: 1, signal })).rejects.toThrow(
    'failed after 8 attempts: timed out after 128 ms, before an instance had accepted the request',
  );
});

it.each<[string, RequestListener]>([
  ['socket hang up', (request) => request.socket.end()],
  ['status 503: Service Unavailable', (_, response) => response.writeHead(503).end('Service Unavailable')],
])('reports "%s"', async (reason, handler) => {
  const url = await serve((request, response) => void request.resume().on('end', () => handler(request, response)));
  await expect(post(url, {}, { signal })).rejects.toThrow(`failed after 8 attempts: ${reason}`);
});
