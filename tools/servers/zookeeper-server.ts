import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findZookeeper } from './binaries.mjs';
import { freePort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { TestServer } from './test-server.js';

export interface ZookeeperServerOptions {
  /** Further lines of the configuration. */
  readonly config?: readonly string[];
  /** Further properties of the Java machine, such as `-Dname=value`. */
  readonly properties?: readonly string[];
  /** Its ID, and the servers of its ensemble. Default: standalone. */
  readonly member?: { readonly id: number; readonly port: number; readonly servers: readonly string[] };
}

/** ms. A session is two of them long at the least. */
export const TICK_TIME = 500;

/** The timing in ZooKeeper's `zoo_sample.cfg`, for the option `config`. */
export const SAMPLE_TIMING = ['tickTime=2000', 'initLimit=10', 'syncLimit=5'];

/** A ZooKeeper server of one's own, on a free port, in a temporary folder. */
export class ZookeeperServer extends TestServer {
  private constructor(
    port: number,
    folder: string,
    private readonly options: ZookeeperServerOptions,
  ) {
    super(port, folder);
  }

  static async start(options: ZookeeperServerOptions = {}): Promise<ZookeeperServer> {
    const server = await ZookeeperServer.prepare(options);
    await server.run();
    return server;
  }

  static async prepare(options: ZookeeperServerOptions = {}): Promise<ZookeeperServer> {
    const folder = await mkdtemp(join(tmpdir(), 'zookeeper-test-'));
    const server = new ZookeeperServer(options.member?.port ?? (await freePort()), folder, options);
    await server.#configure();
    return server;
  }

  get url(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Starts it again, on the same port and with its data, after {@link kill}. */
  async run(): Promise<void> {
    this.launch();
    await this.process?.until(async () =>
      /^Mode: (standalone|leader|follower)/m.test(await this.ask('srvr').catch(() => '')),
    );
  }

  /** Starts the process without waiting for it: alone, a member of an ensemble does not become ready. */
  launch(): void {
    const installation = findZookeeper();
    if (!installation) throw new Error('ZooKeeper was not found. Set ZOOKEEPER_HOME, or run: npm run setup:servers');
    const { properties = [] } = this.options;
    // Little memory, and quick to start. What is written need not be on the disk: the machine outlives the test.
    const machine = ['-Xmx128m', '-Xshare:auto', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData'];
    const quick = ['-Dzookeeper.forceSync=no', '-Dznode.container.checkIntervalMs=60000'];
    const args = [
      ...machine,
      ...quick,
      ...properties,
      '-cp',
      installation.classPath,
      this.#main,
      join(this.folder, 'zoo.cfg'),
    ];
    this.process = new ServerProcess(installation.java, args);
  }

  /** Returns the reply to a four-letter command. */
  async ask(word: string): Promise<string> {
    const socket = connect(this.port, '127.0.0.1');
    let reply = '';
    socket.setTimeout(2_000, () => socket.destroy(new Error('no reply')));
    socket.on('data', (chunk: Buffer) => (reply += chunk.toString()));
    socket.end(word);
    await once(socket, 'close');
    return reply;
  }

  /** A new process on the same port, without its data. */
  async restartEmpty(): Promise<void> {
    await this.kill();
    await rm(join(this.folder, 'data'), { recursive: true, force: true });
    await this.#configure();
    await this.run();
  }

  get #main(): string {
    return 'org.apache.zookeeper.server.quorum.QuorumPeerMain';
  }

  async #configure(): Promise<void> {
    const { config = [], member } = this.options;
    const data = join(this.folder, 'data');
    const lines = [
      `tickTime=${TICK_TIME}`,
      `dataDir=${data}`,
      `clientPort=${this.port}`,
      'clientPortAddress=127.0.0.1',
      'admin.enableServer=false',
      'maxClientCnxns=0',
      '4lw.commands.whitelist=*',
      'preAllocSize=1024',
      ...(member ? ['initLimit=10', 'syncLimit=4', ...member.servers] : []),
      ...config,
    ];
    await mkdir(data, { recursive: true });
    await writeFile(join(this.folder, 'zoo.cfg'), lines.join('\n'));
    if (member) await writeFile(join(data, 'myid'), String(member.id));
  }
}
