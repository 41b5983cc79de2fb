import { EventEmitter, once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

/** A request from an instance, which waits until the scenario answers it. */
export interface PartnerCall {
  readonly instance: string;
  answer(): void;
}

/**
 * The mock of the remote services that check an address and prepare a voucher. The path of a request is its subject:
 * the order or the account. One that no scenario listens for, as from a run that was stopped, is answered at once.
 */
export class Partner {
  readonly #calls = new EventEmitter();
  readonly #unanswered = new Set<ServerResponse>();
  readonly #server = createServer((request, response) => {
    this.#unanswered.add(response);
    const call: PartnerCall = { instance: request.headers['user-agent'] ?? '?', answer: () => this.#answer(response) };
    if (!this.#calls.emit(request.url!, call)) call.answer();
  });

  async listen(): Promise<string> {
    this.#server.listen(0, '127.0.0.1');
    await once(this.#server, 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Passes each call about a subject to `listener`, until the run ends. */
  onCall(subject: string, listener: (call: PartnerCall) => void): void {
    this.#calls.on(`/${subject}`, listener);
  }

  /** Waits for the next call about a subject. */
  async nextCall(subject: string, signal: AbortSignal): Promise<PartnerCall> {
    const [call] = (await once(this.#calls, `/${subject}`, { signal })) as [PartnerCall];
    return call;
  }

  /** Removes the listeners, and answers all calls. */
  reset(): void {
    this.#calls.removeAllListeners();
    for (const response of this.#unanswered) this.#answer(response);
  }

  close(): void {
    this.reset();
    this.#server.close();
    this.#server.closeAllConnections();
  }

  #answer(response: ServerResponse): void {
    if (this.#unanswered.delete(response)) response.end('{}');
  }
}
