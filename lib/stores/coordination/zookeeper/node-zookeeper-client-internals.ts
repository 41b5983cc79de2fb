import type { ClientCalls, ClientRequest, Stat } from './zookeeper-client.js';

export interface Created {
  readonly path: string;
  /** `undefined` if the client's internals are not as expected. */
  readonly stat: Stat | undefined;
}

/** Protocol opcodes. The last two were added in ZooKeeper 3.5, and the library does not support them. */
const OPCODE = { create: 1, getData: 4, create2: 15, createContainer: 19 } as const;

/**
 * Returns a view of the client without `retries`, which could repeat a create seconds after the store has abandoned it.
 */
export function withoutRetries(client: ClientCalls): ClientCalls {
  return Object.create(client, { options: { value: { ...client.options, retries: 0 } } }) as ClientCalls;
}

/**
 * Returns a view of the client whose create() makes containers. It makes persistent nodes if the internals are not as
 * expected.
 */
export function creatingContainers(client: ClientCalls): ClientCalls {
  // The reply starts like the reply to a plain create.
  const extension = withOpcode(client, OPCODE.createContainer, OPCODE.create, (reply) => reply);
  if (extension) return extension;
  const create: ClientCalls['create'] = (path, data, acl, _mode, done) => {
    client.create(path, data, acl, 0, done);
  };
  return Object.create(client, { create: { value: create } }) as ClientCalls;
}

/**
 * Returns a view of the client whose create() yields a {@link Created}. It yields a path if the internals are not as
 * expected.
 */
export function returningStats(client: ClientCalls): ClientCalls {
  // On the wire, the reply (a string and a stat) has the same layout as that of getData() (a buffer and a stat).
  const extension = withOpcode(client, OPCODE.create2, OPCODE.getData, (reply) => {
    const { data, stat } = (reply as { payload: { data: Buffer; stat: Stat } }).payload;
    return { payload: { path: { path: data.toString(), stat } satisfies Created } };
  });
  return extension ?? client;
}

/**
 * Returns a view of the client whose create() is sent with `requestOpcode`. The reply is parsed as `replyOpcode`, then
 * passed to `convert`.
 */
function withOpcode(
  client: ClientCalls,
  requestOpcode: number,
  replyOpcode: number,
  convert: (reply: unknown) => unknown,
): ClientCalls | undefined {
  const manager = client.connectionManager;
  const send = manager?.queue?.bind(manager);
  if (send === undefined) return undefined;
  const queue = (request: ClientRequest, done: (error: unknown, reply: unknown) => void): void => {
    const toBuffer = request.toBuffer.bind(request);
    request.toBuffer = () => {
      request.header.type = requestOpcode;
      const buffer = toBuffer();
      request.header.type = replyOpcode;
      return buffer;
    };
    send(request, (error, reply) => {
      if (error) done(error, reply);
      else done(error, convert(reply));
    });
  };
  return Object.create(client, { connectionManager: { value: { queue } } }) as ClientCalls;
}
