import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { findRabbitmq } from './binaries.mjs';
import { freePort, isListening } from './ports.js';
import { ServerProcess } from './server-process.js';

/** A private RabbitMQ node, on free ports, in a temporary folder. */
export class RabbitmqServer {
  private constructor(
    private readonly processes: readonly ServerProcess[],
    private readonly folder: string,
    readonly url: string,
  ) {}

  static async start(): Promise<RabbitmqServer> {
    const script = findRabbitmq();
    if (!script) throw new Error('RabbitMQ was not found. Run: npm run setup:servers -- rabbitmq');
    const folder = await mkdtemp(join(tmpdir(), 'rabbitmq-test-'));
    const [port, epmdPort, distributionPort] = [await freePort(), await freePort(), await freePort()];
    const config = join(folder, 'rabbitmq.conf');
    await writeFile(config, `listeners.tcp.1 = 127.0.0.1:${port}\ndistribution.listener.interface = 127.0.0.1\n`);
    const env = {
      // conda-forge installs Erlang beside the script.
      PATH: [dirname(script), process.env['PATH']].join(delimiter),
      HOME: folder,
      ERL_EPMD_ADDRESS: '127.0.0.1',
      ERL_EPMD_PORT: String(epmdPort),
      RABBITMQ_NODENAME: 'test@localhost',
      RABBITMQ_DIST_PORT: String(distributionPort),
      RABBITMQ_CONFIG_FILE: config,
      RABBITMQ_CONF_ENV_FILE: join(folder, 'rabbitmq-env.conf'),
      RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'enabled_plugins'),
      RABBITMQ_MNESIA_BASE: join(folder, 'data'),
      RABBITMQ_LOG_BASE: folder,
      RABBITMQ_LOGS: '-',
      // Makes the script replace itself with the node, so that killing it leaves no child.
      RUNNING_UNDER_SYSTEMD: 'true',
    };

    // Otherwise Erlang starts its port mapper as a daemon, which outlives the node.
    const epmd = new ServerProcess('epmd', [], { env });
    await epmd.until(() => isListening(epmdPort));
    const node = new ServerProcess(script, [], { env, cwd: folder });
    await node.until((output) => output.includes('Server startup complete'));
    await node.until(() => isListening(port));
    return new RabbitmqServer([node, epmd], folder, `amqp://127.0.0.1:${port}`);
  }

  async stop(): Promise<void> {
    for (const running of this.processes) await running.kill();
    await rm(this.folder, { recursive: true, force: true });
  }
}
