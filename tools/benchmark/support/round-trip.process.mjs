// Receives server URLs, and replies with the URLs of proxies to them. Runs under tsx.
import { once } from 'node:events';
import { TcpProxy } from '../../servers/tcp-proxy.ts';

process.once('disconnect', () => process.exit());
const [{ roundTrip, urls }] = await once(process, 'message');
const proxied = {};
for (const [name, address] of urls) {
  const { host, hostname, port } = new URL(address);
  if (port === '') throw new Error(`The proxy needs the port of ${hostname}: add it to the server's URL.`);
  const proxy = await TcpProxy.start(Number(port), hostname);
  proxy.roundTrip = roundTrip;
  proxied[name] = address.replace(host, `127.0.0.1:${proxy.port}`);
}
process.send(proxied);
