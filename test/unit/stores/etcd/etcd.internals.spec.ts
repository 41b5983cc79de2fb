import { expect, it, jest } from '@jest/globals';
import { ownClients } from '../../../../lib/stores/coordination/etcd/etcd-client.js';
import { etcdStore } from '../../../../lib/stores/coordination/etcd/index.js';
import { FakeEtcd } from '../../../support/fakes/fake-etcd.js';

const refusal = (member: string) =>
  expect.objectContaining({
    code: 'LOCK_OPTIONS',
    message: expect.stringContaining(`without ${member} (the tested version of etcd3 is 1.1.2)`),
  });

it.each([
  ['kv', 'kv.txn()'],
  ['leaseClient', 'leaseClient.leaseGrant()'],
  ['watchClient', 'watchClient.watch()'],
])('refuses a supplied client without %s', (service, member) => {
  const client = Object.assign(new FakeEtcd(), { [service]: undefined });
  expect(() => etcdStore({ client })).toThrow(refusal(member));
});

it('refuses and closes its own client if the installed etcd3 lacks a private member', async () => {
  const close = jest.fn();
  class Etcd3 extends FakeEtcd {
    override readonly watchClient = {} as never;
    override close = close;
  }
  const library = { name: 'etcd3', exports: 'Etcd3', load: async () => ({ names: { Etcd3 } }) };
  const create = await ownClients({ credentials: undefined, options: {} }, library);
  expect(() => create('localhost:2379')).toThrow(refusal('watchClient.watch()'));
  expect(close).toHaveBeenCalled();
});
