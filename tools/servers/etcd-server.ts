import { existsSync, mkdtempSync, readFileSync } from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { TestServer } from './test-server.js';

/** Of the servers here; the shortest lease is one and a half of it, in whole seconds. */
export const ELECTION_TIMEOUT = 500;

export interface EtcdServerOptions {
  /** Further arguments, such as `['--auth-token', 'simple']`. */
  readonly args?: readonly string[];
  /** Files of a certificate: clients then have to use TLS. */
  readonly tls?: { readonly key: string; readonly cert: string };
  /** The members of its cluster, by name. Default: it is alone. */
  readonly peers?: ReadonlyMap<string, string>;
  readonly name?: string;
}

/** An etcd of one's own, on free ports, in a temporary folder. */
export class EtcdServer extends TestServer {
  private constructor(
    port: number,
    private readonly peerUrl: string,
    folder: string,
    private readonly options: EtcdServerOptions,
  ) {
    super(port, folder);
  }

  static async start(options: EtcdServerOptions = {}): Promise<EtcdServer> {
    const server = await EtcdServer.prepare(options);
    await server.run();
    return server;
  }

  /** One that is not started yet. */
  static async prepare(options: EtcdServerOptions): Promise<EtcdServer> {
    const memory = '/dev/shm';
    // In memory if possible, so that writes do not wait for a disk.
    const folder = mkdtempSync(join(existsSync(memory) ? memory : tmpdir(), 'etcd-test-'));
    const peerUrl = options.peers?.get(options.name ?? '') ?? `http://127.0.0.1:${await freePort()}`;
    return new EtcdServer(await freePort(), peerUrl, folder, options);
  }

  get url(): string {
    return `${this.options.tls ? 'https' : 'http'}://127.0.0.1:${this.port}`;
  }

  /** Starts it again, on the same ports and with its data, after {@link kill}. */
  async run(): Promise<void> {
    const { args = [], tls, name = 'alone', peers = new Map([[name, this.peerUrl]]) } = this.options;
    const cluster = [...peers].map(([member, url]) => `${member}=${url}`).join(',');
    const all = [
      ...['--name', name, '--data-dir', this.folder],
      ...['--listen-client-urls', this.url, '--advertise-client-urls', this.url],
      ...['--listen-peer-urls', this.peerUrl, '--initial-advertise-peer-urls', this.peerUrl],
      ...['--initial-cluster', cluster, '--initial-cluster-token', 'test'],
      ...['--heartbeat-interval', String(ELECTION_TIMEOUT / 10), '--election-timeout', String(ELECTION_TIMEOUT)],
      ...['--logger', 'zap', '--log-level', 'error', '--log-outputs', 'stderr'],
      ...(tls ? ['--cert-file', tls.cert, '--key-file', tls.key] : []),
      ...args,
    ];
    this.process = new ServerProcess('etcd', all);
    await this.process.until(() => this.isHealthy());
  }

  /** Whether it has a leader and replies. */
  async isHealthy(): Promise<boolean> {
    const { tls } = this.options;
    // The server's certificate is also the client's, in case the server requires one.
    const pem = tls && { ca: readFileSync(tls.cert), cert: readFileSync(tls.cert), key: readFileSync(tls.key) };
    const options = { timeout: 1_000, agent: false, ...pem };
    return new Promise((resolve) => {
      const asked = (tls ? https : http).get(`${this.url}/health`, options, (reply) => {
        reply.resume();
        resolve(reply.statusCode === 200);
      });
      asked.on('timeout', () => asked.destroy(new Error('it does not reply')));
      asked.on('error', () => resolve(false));
    });
  }
}
