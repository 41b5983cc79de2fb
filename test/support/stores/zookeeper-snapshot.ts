import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { deflateSync } from 'node:zlib';
import { ZookeeperServer } from '../../../tools/servers/zookeeper-server.js';

/**
 * Starts a server that has the given nodes, each with the next sequence number of its children. No request can set
 * that counter, so it is written into a snapshot, in the format of ZooKeeper's `FileSnap` and `DataTree`.
 *
 * @param counters the counter of each path, parents first
 */
export async function startWithCounters(counters: Readonly<Record<string, number>>): Promise<ZookeeperServer> {
  const server = await ZookeeperServer.prepare();
  const nodes = { '': 0, '/zookeeper': 0, '/zookeeper/config': 0, '/zookeeper/quota': 0, ...counters };
  const [version, database, sessions, acls] = [int(2), long(-1), int(0), int(0)];
  const header = [Buffer.from('ZKSN'), version, database, sessions, acls];
  const body = Buffer.concat([...header, ...Object.entries(nodes).flatMap(node), string('/')]);
  // A zlib stream ends with the Adler-32 checksum of its content.
  const seal = [int(0), deflateSync(body).subarray(-4), string('/')];
  const folder = join(server.folder, 'data', 'version-2');
  await mkdir(folder);
  await writeFile(join(folder, 'snapshot.0'), Buffer.concat([body, ...seal]));
  await server.run();
  return server;
}

function node([path, counter]: [string, number]): Buffer[] {
  const [data, openAcl] = [string(''), long(-1)];
  // The other fields of the stat are 0.
  return [string(path), data, openAcl, Buffer.alloc(36), int(counter), Buffer.alloc(20)];
}

function int(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

function long(value: number): Buffer {
  return Buffer.concat([int(value >> 31), int(value)]);
}

function string(value: string): Buffer {
  return Buffer.concat([int(Buffer.byteLength(value)), Buffer.from(value)]);
}
