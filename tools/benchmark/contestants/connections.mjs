// Connection settings that a store shares with its bare commands.

/** Splits `redlock:host:port,host:port` into the URLs of the nodes. */
export function redlockUrls({ redlockUrl }) {
  const hosts = redlockUrl.slice('redlock:'.length).split(',');
  return hosts.map((host) => `redis://${host}`);
}

export const zookeeperAddress = ({ zookeeperUrl }) => zookeeperUrl.slice('zookeeper://'.length);
