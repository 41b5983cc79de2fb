import { RedisClient } from 'redis';

export { createClient, createCluster, createSentinel } from 'redis';

// Node-redis makes a class of all its commands for each address that it connects to, which takes a processor some
// 50 ms. Nothing in it depends on the address, and the tests connect thousands of times: here clients share a class if
// they have the same commands.
type Factory = (config?: Parameters<typeof RedisClient.factory>[0]) => unknown;

const make = RedisClient.factory as Factory;
const made = new Map<string, unknown>();

const share: Factory = (config) => {
  if (config?.functions || config?.scripts) return make(config);
  const commands = JSON.stringify([config?.RESP, Object.keys(config?.modules ?? {})]);
  const found = made.get(commands) ?? make(config);
  made.set(commands, found);
  return found;
};
RedisClient.factory = share as typeof RedisClient.factory;
