import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { onEnd } from '../../shared/cleanup.mjs';
import { median } from './statistics.mjs';
import { request, startWorker } from './worker.mjs';

const PING_MS = 300;
/** The first step also warms the proxy up. */
const CALIBRATION_STEPS = 3;

/**
 * Puts servers behind a proxy that adds `roundTrip` ms. It has a process of its own, so that a busy caller does not
 * delay it. With a round trip of 0 there is no proxy.
 *
 * @param urls server URLs by their name in the context
 * @returns a network: its `roundTrip`, the `urls` to use instead, and the ms that the proxy was `measured` to add
 */
export async function startNetwork(urls, roundTrip) {
  if (roundTrip === 0) return { roundTrip, urls };
  const proxy = startWorker(new URL('round-trip.worker.mjs', import.meta.url));
  onEnd(() => proxy.kill());
  const proxied = {};
  for (const [name, url] of Object.entries(urls)) {
    // Redlock's URL is `redlock:host:port,host:port`.
    const { host, pathname } = new URL(url);
    const addresses = host || pathname;
    const proxies = [];
    for (const address of addresses.split(',')) proxies.push(await request(proxy, 'listen', address));
    proxied[name] = url.replace(addresses, proxies.join(','));
  }
  return { roundTrip, urls: proxied, measured: await calibrate(proxy, roundTrip) };
}

/** Shortens the delay by the time that the proxy itself takes. Returns the ms that it then adds. */
async function calibrate(proxy, roundTrip) {
  const echo = createServer({ noDelay: true }, (socket) => socket.pipe(socket)).listen(0, '127.0.0.1');
  await once(echo, 'listening');
  const direct = `127.0.0.1:${echo.address().port}`;
  const proxied = await request(proxy, 'listen', direct);
  const base = await ping(direct);
  let [delay, added] = [0, 0];
  for (let step = 0; step <= CALIBRATION_STEPS; step += 1) {
    delay = Math.max(0, delay + roundTrip - added);
    await request(proxy, 'setDelay', delay);
    added = (await ping(proxied)) - base;
  }
  echo.close();
  return added;
}

/** Returns the median time of an echo, in ms. */
async function ping(address) {
  const [host, port] = address.split(':');
  const socket = connect({ host, port, noDelay: true });
  const times = [];
  for (const end = performance.now() + PING_MS; performance.now() < end;) {
    const sent = performance.now();
    socket.write('.');
    await once(socket, 'data');
    times.push(performance.now() - sent);
  }
  socket.end();
  return median(times);
}
