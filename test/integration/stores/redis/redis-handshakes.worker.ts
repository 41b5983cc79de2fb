// Closes a Redis store during the TLS handshake of one of its connections. See redis.tls.spec.ts.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import tls, { type ConnectionOptions, type TLSSocket } from 'node:tls';
import type { LockStore, RecordStore } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { NEVER, newOwner, take } from '../../../support/stores/requests.js';
import { nextTurn } from '../../../support/time.js';
import { answerCalls } from '../../../support/workers/answer-calls.js';
import type { TlsSettings } from '../tls-cases.js';

export interface HandshakesConfig {
  readonly library: string;
  readonly settings: TlsSettings;
  readonly ports: { readonly nodes: readonly number[]; readonly sentinel: number; readonly cluster: number };
}

export type HandshakesCommands = typeof commands;
export type Topology = keyof typeof STORES;

const { library, settings, ports } = JSON.parse(process.argv[2]!) as HandshakesConfig;
const { Redis, Cluster } = (await import(library)) as typeof import('ioredis');

const host = '127.0.0.1';
const connectTimeout = '20s';
/** ioredis disconnects its temporary connections only after their timeout. */
const LOOKUP_TIMEOUT_MS = 300;

const clientOf = (port: number) => new Redis({ host, port, tls: settings, lazyConnect: true });
const storeOf = (client: InstanceType<typeof Redis | typeof Cluster>) =>
  redisStore({ client, connectTimeout, commandTimeout: '20s' });

const STORES = {
  'one node': () => storeOf(clientOf(ports.nodes[0]!)),
  records: () => redisRecords({ client: clientOf(ports.nodes[0]!), connectTimeout, commandTimeout: '20s' }),
  Redlock: () => redlockStore({ clients: ports.nodes.map(clientOf), connectTimeout, nodeTimeout: '20s' }),
  Sentinel: () =>
    storeOf(
      new Redis({
        name: 'main',
        sentinels: [{ host, port: ports.sentinel }],
        sentinelTLS: settings,
        sentinelCommandTimeout: LOOKUP_TIMEOUT_MS,
        enableTLSForSentinelMode: true,
        tls: settings,
        lazyConnect: true,
      }),
    ),
  Cluster: () =>
    storeOf(
      new Cluster([{ host, port: ports.cluster }], {
        redisOptions: { tls: settings, lazyConnect: false },
        slotsRefreshTimeout: LOOKUP_TIMEOUT_MS,
        lazyConnect: true,
      }),
    ),
};

/** Makes the store open all of its connections. */
async function waitForKey(store: LockStore | RecordStore): Promise<void> {
  const key = newOwner();
  await store.open();
  if ('complete' in store) store.watch?.(key, () => undefined);
  else await take(store, key, { ttl: NEVER }).then(() => take(store, key, { wait: true }));
}

/**
 * Resolves when the connection with the given index has begun a handshake, in which it will not trust the server.
 *
 * A proxy holds back the reply until the client has disconnected. The client then reads the certificate together with
 * the server's alert about the disconnect, as it does after its event loop was busy.
 */
async function stallHandshake(index: number): Promise<{ readonly started: Promise<TLSSocket> }> {
  const proxy = createServer({ allowHalfOpen: true }).listen(0, host);
  await once(proxy, 'listening');
  const original = tls.connect;
  let remaining = index;
  const started = new Promise<TLSSocket>((resolve) => {
    tls.connect = ((options: ConnectionOptions) => {
      if (remaining-- > 0) return original(options);
      tls.connect = original;
      const socket = original({ ...options, ca: [], port: (proxy.address() as AddressInfo).port });
      proxy.once('connection', (client) => {
        proxy.close();
        const server = client.on('error', () => undefined).pipe(connect(options.port!, host));
        client.once('data', () => resolve(socket));
        buffer(server).then(
          (reply) => client.end(reply),
          () => client.destroy(),
        );
      });
      return socket;
    }) as typeof tls.connect;
  });
  return { started };
}

const uncaught: string[] = [];
process.on('uncaughtException', (error: NodeJS.ErrnoException) => uncaught.push(error.code ?? String(error)));

const commands = {
  /** Returns the errors that were uncaught. */
  async closeDuringHandshake(topology: Topology, index: number): Promise<string[]> {
    const { started } = await stallHandshake(index);
    const store = STORES[topology]();
    waitForKey(store).catch(() => undefined);
    const socket = await started;
    // `once()` would add the error listener whose absence is under test.
    await Promise.all([store.close(), socket.closed || new Promise((resolve) => socket.once('close', resolve))]);
    await nextTurn();
    return uncaught.splice(0);
  },
};

answerCalls(commands);
