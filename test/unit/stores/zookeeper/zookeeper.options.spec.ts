import { inspect } from 'node:util';
import { describe, expect, it } from '@jest/globals';
import { ACL, createClient } from 'node-zookeeper-client';
import { zookeeperStore, type ZookeeperStoreOptions } from '../../../../lib/stores/coordination/zookeeper/index.js';
import { readZookeeperOptions } from '../../../../lib/stores/coordination/zookeeper/zookeeper-options.js';

const connectionString = 'zk1:2181,zk2:2181/app';

function refusal(options: unknown): Error {
  try {
    zookeeperStore(options as ZookeeperStoreOptions);
  } catch (error) {
    expect(error).toMatchObject({ code: 'LOCK_OPTIONS', name: 'LockOptionsError' });
    return error as Error;
  }
  throw new Error('it was accepted');
}

describe('the options of zookeeperStore', () => {
  it('have sensible defaults', () => {
    expect(readZookeeperOptions({ connectionString })).toEqual({
      client: undefined,
      connectionString,
      auth: [],
      sessionTimeout: 30_000,
      acl: undefined,
      root: '/locks',
      commandTimeout: 2_000,
      connectTimeout: 5_000,
      pollInterval: 5_000,
      tickTime: undefined,
      allowDataLoss: false,
    });
  });

  it.each([
    [undefined, /options are undefined/],
    [null, /options are null/],
    ['zk:2181', /options are a string/],
    [{}, /neither client nor connectionString/],
    [{ connectionString, client: {} }, /both client and connectionString/],
    [{ connectionString, rot: '/x' }, /no option "rot".*root/],
    [{ hosts: 'zk:2181' }, /no option "hosts".*Did you mean "connectionString"\?/],
    [{ connectionString: 7 }, /connectionString is 7/],
    [{ connectionString: '' }, /connectionString is empty/],
    [{ connectionString: 'zookeeper://zk:2181' }, /must look like 'host:2181,host:2181'/],
    [{ connectionString: '[::1]:2181' }, /names or IPv4 addresses/],
    [{ connectionString: 'zk1, zk2' }, /connectionString cannot be read/],
    [{ connectionString: 'zk1:2181/app/' }, /connectionString cannot be read/],
    [{ connectionString: 'zk1:2181//app' }, /connectionString cannot be read/],
    [{ connectionString, root: 'locks' }, /root is 'locks', but must be an absolute path/],
    [{ connectionString, root: '/' }, /root is '\/'/],
    [{ connectionString, root: '/locks/' }, /root is '\/locks\/'/],
    [{ connectionString, root: '/a/../b' }, /root is/],
    [{ connectionString, root: '/a\u0000' }, /root is/],
    [{ connectionString, root: '/zookeeper/locks' }, /not below '\/zookeeper'/],
    [{ connectionString, sessionTimeout: 0 }, /sessionTimeout is 0/],
    [{ connectionString, commandTimeout: 'soon' }, /commandTimeout is 'soon'/],
    [{ connectionString, connectTimeout: NaN }, /connectTimeout is NaN/],
    [{ connectionString, pollInterval: Infinity }, /pollInterval is Infinity/],
    [{ connectionString, tickTime: -1 }, /tickTime is -1/],
    [{ connectionString, sessionTimeout: '3s', tickTime: '2s' }, /tickTime is 2000 ms.*sessionTimeout is 3000 ms/],
    [{ connectionString: 'zk1:99999' }, /port 99999.*from 1 to 65535/],
    [{ connectionString: 'zk1:2181,zk2:0' }, /port 0.*from 1 to 65535/],
    [{ connectionString: 'zk1:2181/a,zk2:2181/a' }, /the chroot is given once, at the end/],
    [{ connectionString, auth: [{ scheme: 'digest', auth: 'app' }] }, /no password/],
    [{ connectionString, auth: 'app:secret' }, /auth must be an array/],
    [{ connectionString, auth: [{ auth: 'app:secret' }] }, /a scheme is undefined/],
    [{ connectionString, auth: [{ scheme: 'digest' }] }, /the credentials of 'digest'/],
    [{ connectionString, acl: [] }, /acl is an array/],
    [{ connectionString, acl: [{}] }, /acl is an array/],
    [{ client: {} }, /client is an object \(Object\), but must be what createClient\(\)/],
    [{ client: { aw_create: () => undefined } }, /client is a client of the package zookeeper/],
    [{ client: 'x' }, /client is 'x'/],
    [{ client: null }, /client is null/],
  ])('refuse %j', (options, message) => {
    expect(refusal(options).message).toMatch(message);
  });

  it('refuse connection options together with an existing client', () => {
    const client = createClient('localhost:2181');
    expect(refusal({ client, sessionTimeout: '5s' }).message).toMatch(/sessionTimeout is for connectionString/);
    expect(refusal({ client, auth: [] }).message).toMatch(/Call addAuthInfo\(\)/);
  });

  it('never show a password', () => {
    for (const auth of ['app:hunter2', [{ scheme: 7, auth: 'app:hunter2' }], [{ auth: 'app:hunter2' }]]) {
      const shown = inspect(refusal({ connectionString, auth }), { depth: 20, showHidden: true });
      expect(shown).not.toContain('hunter2');
    }
  });

  it.each(['app:12/hunter2@zk', 'app/hunter2@zk', 'zk?password=hunter2', 'zk:2181/app?ssl=true&password=hunter2'])(
    'never show the connection string %s',
    (text) => {
      expect(refusal({ connectionString: text }).message).toMatch(/Pass credentials as auth/);
      expect(refusal({ connectionString: text }).message).not.toContain('hunter2');
      expect(zookeeperStore({ client: createClient(text) }).description).not.toContain('hunter2');
    },
  );

  it('accept valid values', () => {
    expect(zookeeperStore({ client: createClient('localhost:2181'), acl: ACL.CREATOR_ALL_ACL }).name).toBe('zookeeper');
    for (const text of [
      'localhost:2181',
      'localhost',
      'zk1:2181,zk2/app',
      '10.0.0.1:2181',
      'zk1:2181,zk2:2181,zk3:2181',
      'zk1:2181,zk2:2181/app',
      'zk:2181/app/deep',
      'zk:2181/',
    ]) {
      expect(zookeeperStore({ connectionString: text }).guarantees.expiry).toBe('session');
    }
  });
});
