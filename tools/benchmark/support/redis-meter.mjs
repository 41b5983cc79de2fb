import { Redis } from 'ioredis';

/** What a Redis server says about its own work: µs of processor time, commands (those within scripts too), bytes in and out. */
export function redisMeter({ redisUrl }) {
  const client = new Redis(redisUrl);
  return {
    async read() {
      const text = await client.info();
      const field = (name) => Number(new RegExp(`^${name}:(.*)$`, 'm').exec(text)[1]);
      return {
        microseconds: (field('used_cpu_user') + field('used_cpu_sys')) * 1e6,
        commands: field('total_commands_processed'),
        bytes: field('total_net_input_bytes') + field('total_net_output_bytes'),
      };
    },
    close: () => client.quit(),
  };
}
