import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

/** A call of an instance that waits for its answer. */
export interface PartnerCall {
  readonly instance: string;
  answer(): void;
}

/** The partner of the scenario "points": a server whose answers come when a scenario says so. */
export class Partner {
  readonly #calls: PartnerCall[] = [];
  readonly #server = createServer((request, response) => {
    this.#calls.push({ instance: request.headers['user-agent'] ?? '?', answer: () => answer(response) });
    this.#server.emit('call');
  });

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Waits for the next call. */
  async nextCall(signal: AbortSignal): Promise<PartnerCall> {
    while (this.#calls.length === 0) await once(this.#server, 'call', { signal });
    return this.#calls.shift()!;
  }

  /** Answers the calls that nobody cares for any more. */
  reset(): void {
    for (const call of this.#calls.splice(0)) call.answer();
  }

  close(): void {
    this.reset();
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

function answer(response: ServerResponse): void {
  response.end('{}');
}
