// The instances of shop.worker.ts, and the clients that use them.
import { ClientProxyFactory, Transport, type ClientProxy } from '@nestjs/microservices';
import { Queue } from 'bullmq';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { Agent, request, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { firstValueFrom } from 'rxjs';
import { freePort } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config } from './shop.worker.js';

export type Route = 'plain' | 'locked';
/** `lost` has no reply, and `failed` has a wrong one. */
export type Outcome = 'done' | 'failed' | 'lost';

const host = '127.0.0.1';

export class Instance {
  readonly #agent = new Agent({ keepAlive: true });
  readonly #client: ClientProxy;

  constructor(
    readonly process: WorkerProcess<Commands>,
    private readonly config: Config,
  ) {
    this.#client = ClientProxyFactory.create({ transport: Transport.TCP, options: { host, port: config.tcpPort } });
  }

  /** Sends a request on a kept-alive connection. `refused` has not reached the instance. */
  async request(route: Route, id: string): Promise<Outcome | 'refused'> {
    const options = { host, port: this.config.httpPort, method: 'POST', path: `/${route}/${id}`, agent: this.#agent };
    try {
      const [response] = (await once(request(options).end(), 'response')) as [IncomingMessage];
      return (await text(response)) === id ? 'done' : 'failed';
    } catch (error) {
      return outcomeOf(error);
    }
  }

  /** Sends a message to its microservice, on one lasting connection. */
  message(route: Route, id: string): Promise<Outcome | 'refused'> {
    return firstValueFrom(this.#client.send(route, id)).then((reply) => (reply === id ? 'done' : 'failed'), outcomeOf);
  }

  async stop(): Promise<void> {
    this.#agent.destroy();
    await this.#client.close();
    await this.process.kill();
  }
}

function outcomeOf(error: unknown): Outcome | 'refused' {
  // The error of a handler arrives as JSON.
  if (!Error.isError(error)) return 'failed';
  return (error as NodeJS.ErrnoException).code === 'ECONNREFUSED' ? 'refused' : 'lost';
}

export class Shop implements AsyncDisposable {
  readonly queue: Queue;
  readonly #instances: Instance[] = [];
  readonly #files: Pick<Config, 'log' | 'release'>;

  private constructor(
    private readonly redis: RedisServer,
    private readonly variant: Pick<Config, 'hasPackage' | 'platform'>,
  ) {
    this.queue = new Queue('sales', { connection: { url: redis.url } });
    this.#files = { log: join(redis.folder, 'steps'), release: join(redis.folder, 'release') };
    writeFileSync(this.#files.log, '');
  }

  static async open(variant: Pick<Config, 'hasPackage' | 'platform'>): Promise<Shop> {
    return new Shop(await RedisServer.start(), variant);
  }

  async startInstance(): Promise<Instance> {
    const ports = { httpPort: await freePort(), tcpPort: await freePort() };
    const config = { ...this.variant, ...this.#files, ...ports, url: this.redis.url };
    const instance = new Instance(
      await WorkerProcess.launch('test/faults/differential/shop.worker.ts', config),
      config,
    );
    this.#instances.push(instance);
    return instance;
  }

  /** The lines that all instances have written. */
  steps(): Set<string> {
    return new Set(readFileSync(this.#files.log, 'utf8').split('\n'));
  }

  /** Ends the work with the ID `slow`. */
  release(): void {
    writeFileSync(this.#files.release, '');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.queue.close(), ...this.#instances.map((instance) => instance.stop())]);
    await this.redis.stop();
  }
}
