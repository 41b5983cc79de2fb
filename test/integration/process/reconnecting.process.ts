// A start on ZooKeeper that fails between two attempts to connect.
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';

// A member without a quorum accepts connections, and closes them.
const member = createServer((socket) => socket.destroy()).unref();
await once(member.listen(0, '127.0.0.1'), 'listening');
// The client then takes its longest pause between two attempts.
Math.random = () => 0.99;

const connectionString = `127.0.0.1:${(member.address() as AddressInfo).port}`;
const store = zookeeperStore({ connectionString, connectTimeout: 300, sessionTimeout: '1m' });
await store.open().catch(() => console.log('the start has failed'));
await store.close();

setTimeout(() => {
  console.log('the process is still running');
  process.exit();
}, 10_000).unref();
