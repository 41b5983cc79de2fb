import { expect, it } from '@jest/globals';
import { createClient, type Client } from 'node-zookeeper-client';
import { zookeeperStore } from '../../../../lib/stores/coordination/zookeeper/index.js';
import { ownClient } from '../../../../lib/stores/coordination/zookeeper/zookeeper-client.js';

const connectionString = 'localhost:2181';

const CHANGES: [member: string, change: (client: Client) => unknown][] = [
  ['options', (client) => Reflect.deleteProperty(client, 'options')],
  ['connectionManager', (client) => Reflect.deleteProperty(client, 'connectionManager')],
  ['connectionManager.state', (client) => Reflect.deleteProperty(client.connectionManager, 'state')],
  ['connectionManager.queue', (client) => Object.assign(client.connectionManager, { queue: undefined })],
];

it.each(CHANGES)('refuses a supplied client and its own if they have no %s', async (member, change) => {
  const client = createClient(connectionString);
  change(client);
  const refusal = { code: 'LOCK_OPTIONS', message: expect.stringMatching(`has no ${member},.*1[.]2[.]1`) };
  await expect(zookeeperStore({ client }).open()).rejects.toMatchObject(refusal);

  const names = { createClient: () => client };
  const library = { name: 'node-zookeeper-client', exports: 'createClient', load: async () => ({ names }) };
  const own = ownClient({ connectionString, sessionTimeout: 1_000, auth: [] }, library);
  await expect(own).rejects.toMatchObject(refusal);
});
