// The proxies of round-trip.mjs. The tests' TcpProxy uses timers, which turn a round trip of 1 ms into more than 2.
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { Worker } from 'node:worker_threads';
import { serve } from './worker.mjs';

let delayMs = 0;
/** For all connections, in the order in which they are due. The alarm is set while there are any. */
const deliveries = [];
const alarm = new Worker(new URL('alarm.thread.mjs', import.meta.url), { execArgv: [] });

function later(deliver) {
  if (deliveries.push({ dueAt: performance.now() + delayMs, deliver }) === 1) alarm.postMessage(delayMs);
}

alarm.on('message', () => {
  while (deliveries[0]?.dueAt <= performance.now()) deliveries.shift().deliver();
  if (deliveries.length > 0) alarm.postMessage(deliveries[0].dueAt - performance.now());
});

/** Only replies are delayed. Clients cannot tell that from half the delay each way, and it takes half the alarms. */
function forward(client, server) {
  client.pipe(server);
  client.on('close', () => server.end());
  server.on('data', (data) => later(() => client.write(data)));
  server.on('close', () => later(() => client.end()));
  for (const socket of [client, server]) socket.setNoDelay().on('error', () => undefined);
}

/** Returns the `host:port` of a new proxy to a server's `host:port`. */
async function listen(address) {
  const { hostname, port } = new URL(`tcp://${address}`);
  if (port === '') throw new Error(`The proxy needs the port of ${hostname}: add it to the server's URL.`);
  const proxy = createServer((client) => forward(client, connect(Number(port), hostname))).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  return `127.0.0.1:${proxy.address().port}`;
}

serve({ listen, setDelay: async (ms) => void (delayMs = ms) });
