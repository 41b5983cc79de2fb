import { describe, expect, it } from '@jest/globals';
import { Etcd3 } from 'etcd3';
import { etcdStore, type EtcdStoreOptions } from '../../../../lib/stores/coordination/etcd/index.js';

const hosts = 'http://localhost:2379';

function problem(options: unknown): string {
  try {
    etcdStore(options as EtcdStoreOptions);
  } catch (error) {
    expect(error).toMatchObject({ code: 'LOCK_OPTIONS' });
    return (error as Error).message;
  }
  return '';
}

describe('etcdStore()', () => {
  const client = new Etcd3({ hosts });

  it.each([
    [undefined, 'the options are undefined'],
    [{}, 'neither client nor hosts'],
    [{ hosts, client: {} }, 'both client and hosts'],
    [{ hosts, host: 'x' }, 'there is no option "host"'],
    [{ client: {} }, 'client is an object (Object), but must be an `Etcd3` of etcd3 1.1. Otherwise, pass hosts'],
    [{ client: client.namespace('app/') }, 'a namespace of a client'],
    [{ client, auth: { username: 'a', password: 'hunter2' } }, 'auth is for hosts'],
    [{ hosts: [] }, 'hosts is empty'],
    [{ endpoints: hosts }, 'Did you mean "hosts"?'],
    [{ hosts, auth: { user: 'app', password: 'hunter2' } }, 'Did you mean "auth.username"?'],
    [{ hosts: 7 }, 'hosts has 7'],
    [{ hosts: 'localhost' }, 'not like http://localhost:2379'],
    [{ hosts: 'http://app:hunter2@localhost:2379' }, 'not like http://localhost:2379'],
    [{ hosts: 'app:hunter2@localhost:2379' }, 'Pass a user and a password as auth'],
    [{ hosts: 'https://etcd?password=hunter2' }, 'A host takes no parameters'],
    [{ hosts: 'unix:/run/etcd.sock?password=hunter2' }, 'A host takes no parameters'],
    [{ hosts: 'https://etcd:2379/staging' }, 'A host takes no path'],
    [{ hosts: 'https://a,b:2379' }, 'Pass several hosts as an array'],
    [{ hosts: ['https://a:2379', 'b:2379'] }, 'mixes https:'],
    [{ hosts: ['http://a:2379', 'https://b:2379'] }, 'mixes https:'],
    [{ hosts, options: { credentials: { rootCertificate: Buffer.from('x') } } }, 'Set credentials beside options'],
    [{ hosts, options: { auth: { username: 'app', password: 'hunter2' } } }, 'Set auth beside options'],
    [{ hosts: 'https://a:2379', credentials: { rootCertificate: Buffer.from('x'), privateKey: 'hunter2' } }, 'Buffer'],
    [{ hosts, credentials: { rootCertificate: Buffer.from('x') } }, "Use 'https:'"],
    [{ hosts: 'https://a:2379', credentials: { rootCertificate: 'pem' } }, 'must be a Buffer'],
    [{ hosts, auth: { username: 'app' } }, 'auth.password'],
    [{ hosts, auth: { username: 'app', password: 1234 } }, 'auth.password is a number'],
    [{ hosts, auth: 'app:hunter2' }, 'auth is a string, but must be an object'],
    [{ hosts, options: 7 }, 'options is 7, but must be an object'],
    [{ hosts, prefix: '' }, "prefix is ''"],
    [{ hosts, prefix: 'a/' }, "prefix is 'a/'"],
    [{ hosts, prefix: '\ud800' }, 'prefix is'],
    [{ hosts, commandTimeout: 5 }, 'commandTimeout is 5'],
    [{ hosts, pollInterval: 'often' }, "pollInterval is 'often'"],
    [{ hosts, connectTimeout: -1 }, 'connectTimeout is -1'],
  ])('refuses %p', (options, message) => {
    expect(problem(options)).toContain(message);
    expect(problem(options)).toContain('etcdStore');
    expect(problem(options)).not.toContain('hunter2');
  });

  it('passes the scheme in lower case, in which alone etcd3 turns TLS on', () => {
    expect(etcdStore({ hosts: 'HTTPS://Etcd:2379' }).description).toContain('https://Etcd:2379');
  });

  it.each([
    [{ hosts }],
    [{ hosts: ['unix:/run/etcd.sock', 'unix:///run/etcd.sock', 'dns:///etcd:2379', '[::ffff:10.0.0.1]:2379'] }],
    [{ hosts: 'https://etcd.example.com' }],
    [{ hosts: ['a:2379', 'http://b:2379', '10.0.0.1:1', '[::1]:2379'] }],
    [{ hosts: 'https://a:2379/', credentials: { rootCertificate: Buffer.from('x') } }],
    [{ hosts, auth: { username: 'app', password: 'hunter2' }, options: { grpcOptions: {} } }],
    [{ hosts, prefix: 'prod/ключ lock', commandTimeout: '1s', pollInterval: 1_000, connectTimeout: '1m' }],
    [{ client }],
  ])('accepts %p without connecting', (options) => {
    expect(problem(options)).toBe('');
  });
});
