import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MongoClient, type Document } from 'mongodb';
import { findMongod } from './binaries.mjs';
import { freePort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { TestServer } from './test-server.js';

/** The `appName` of the connections of {@link MongodbServer.command}. */
export const ADMIN = 'admin';

export interface MongodbServerOptions {
  /** Further arguments, such as `['--auth']`. */
  readonly args?: readonly string[];
}

/** A private `mongod` on a free port, in a temporary folder. */
export class MongodbServer extends TestServer {
  private constructor(
    port: number,
    folder: string,
    private readonly options: MongodbServerOptions,
  ) {
    super(port, folder);
  }

  static async start(options: MongodbServerOptions = {}): Promise<MongodbServer> {
    const server = new MongodbServer(await freePort(), mkdtempSync(join(tmpdir(), 'mongodb-test-')), options);
    await server.run();
    return server;
  }

  get host(): string {
    return `127.0.0.1:${this.port}`;
  }

  get url(): string {
    return `mongodb://${this.host}/locks`;
  }

  async run(): Promise<void> {
    this.process = new ServerProcess(findMongod() ?? 'mongod', [
      ...['--port', String(this.port), '--bind_ip', '127.0.0.1', '--nounixsocket', '--dbpath', this.folder],
      // The default is half of the machine's memory.
      ...['--wiredTigerCacheSizeGB', '0.25'],
      ...['--setParameter', 'enableTestCommands=1'],
      ...(this.options.args ?? []),
    ]);
    await this.process.until((output) => /waiting for connections/i.test(output));
  }

  /** Runs a command on this server, also if it is not a primary. */
  async command(command: Document, database = 'admin'): Promise<Document> {
    const client = new MongoClient(this.url, {
      appName: ADMIN,
      directConnection: true,
      serverSelectionTimeoutMS: 2_000,
    });
    try {
      return await client.db(database).command(command);
    } finally {
      await client.close();
    }
  }
}
