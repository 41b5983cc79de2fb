import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

/** A pending request from an instance. */
export interface PartnerCall {
  readonly instance: string;
  answer(): void;
}

/** The mock partner service of the settlement scenario. It responds only when the scenario tells it to. */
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

  /** Responds to all requests that no scenario has taken. */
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
