import { hash } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

/** What a hosted service does differently from Redis. */
export interface Restrictions {
  /** Returns the command to send instead, an error to reply with, or `'close'` to close the connection. */
  command?(name: string, args: readonly string[]): readonly string[] | Error | 'close' | undefined;
  /** Returns the script to run instead, or an error to reply with. */
  script?(source: string): string | Error;
  reply?(text: string): string;
}

const sha1 = (source: string): string => hash('sha1', Buffer.from(source, 'latin1'));

/** A proxy that rewrites or refuses commands. A real server executes them, and also sends the refusals, in order. */
export class RestrictingProxy {
  readonly #server: Server = createServer((client) => this.#accept(client));
  readonly #sockets = new Set<Socket>();
  /** The digest of each rewritten script, by that of the original. */
  readonly #digests = new Map<string, string>();

  private constructor(
    private readonly targetPort: number,
    private readonly restrictions: Restrictions,
  ) {}

  static async start(targetPort: number, restrictions: Restrictions): Promise<RestrictingProxy> {
    const proxy = new RestrictingProxy(targetPort, restrictions);
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  get url(): string {
    return `redis://127.0.0.1:${this.port}`;
  }

  async stop(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await once(this.#server.close(), 'close');
  }

  #accept(client: Socket): void {
    const upstream = connect(this.targetPort, '127.0.0.1');
    this.#sockets.add(client);
    // One character for each byte, so that the lengths in the protocol apply.
    for (const socket of [client, upstream])
      socket
        .setEncoding('latin1')
        .setNoDelay(true)
        .on('error', () => undefined);
    upstream.on('close', () => client.end());
    client.on('close', () => {
      this.#sockets.delete(client);
      upstream.end();
    });

    let requests = '';
    client.on('data', (data: string) => {
      requests += data;
      for (let next = parse(requests); next; next = parse(requests)) {
        requests = next.rest;
        const command = this.#rewrite(next.command);
        if (command === 'close') return void client.destroy();
        const sent = command instanceof Error ? ['EVAL', 'return {err = ARGV[1]}', '0', command.message] : command;
        upstream.write(`*${sent.length}\r\n${sent.map((part) => `$${part.length}\r\n${part}\r\n`).join('')}`, 'latin1');
      }
    });

    let replies = '';
    upstream.on('data', (data: string) => {
      replies += data;
      // A string that is to be rewritten may be incomplete.
      if (!replies.endsWith('\r\n') || /\$\d+\r\n$/.test(replies)) return;
      client.write(this.restrictions.reply?.(replies) ?? replies, 'latin1');
      replies = '';
    });
  }

  #rewrite([given = '', ...args]: readonly string[]): readonly string[] | Error | 'close' {
    const name = given.toUpperCase();
    const replaced = this.restrictions.command?.(name, args);
    if (replaced) return replaced;
    const [first = '', ...others] = args;
    // The server may have cached the original for another client.
    if (name === 'EVALSHA') return [name, this.#digests.get(first) ?? '0'.repeat(40), ...others];
    if (name !== 'EVAL') return [name, ...args];
    const source = this.restrictions.script?.(first) ?? first;
    if (source instanceof Error) return source;
    this.#digests.set(sha1(first), sha1(source));
    return [name, source, ...others];
  }
}

/** Returns the first command, or `undefined` if it is incomplete. */
function parse(text: string): { command: string[]; rest: string } | undefined {
  let at = 0;
  const readLength = (): number => {
    const end = text.indexOf('\r\n', at);
    const length = end < 0 ? Infinity : Number(text.slice(at + 1, end));
    at = end + 2;
    return length;
  };
  const count = readLength();
  if (count === Infinity) return undefined;
  const command: string[] = [];
  while (command.length < count) {
    const length = readLength();
    if (at + length + 2 > text.length) return undefined;
    command.push(text.slice(at, at + length));
    at += length + 2;
  }
  return { command, rest: text.slice(at) };
}
