import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { within } from './time-limit.js';

const MOST_TRIES = 8;

interface Reply {
  readonly status: number;
  readonly body: string;
  /** Who answered. */
  readonly instance: string;
}

/** The last answer to a request. */
export interface Answer extends Reply {
  readonly tries: number;
  /** From the first try to the answer, in ms. */
  readonly time: number;
}

export interface RequestOptions {
  /** How long to wait for an answer before the same request is sent again, in ms. */
  readonly patience?: number;
  readonly signal: AbortSignal;
}

/** Posts as a careful client does: without a proper answer it sends the same request, with the same id, again. */
export async function post(url: string, body: object, { patience = 20_000, signal }: RequestOptions): Promise<Answer> {
  const start = performance.now();
  for (let tries = 1; ; tries += 1) {
    const answer = await within(patience, signal, (either) => tryPost(url, body, either));
    signal.throwIfAborted();
    if (answer && answer.status < 500) return { ...answer, tries, time: performance.now() - start };
    if (tries === MOST_TRIES)
      throw new Error(`${url} had no proper answer in ${tries} tries: ${answer?.body ?? 'no connection'}`);
    await setTimeout(50);
  }
}

async function tryPost(url: string, body: object, signal: AbortSignal): Promise<Reply | undefined> {
  try {
    // A connection of its own for each request (`agent: false`), so that each may go to another instance.
    const headers = { 'content-type': 'application/json' };
    const sent = request(url, { method: 'POST', agent: false, headers, signal });
    sent.end(JSON.stringify(body));
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const instance = String(response.headers['x-instance']);
    return { status: response.statusCode!, body: await text(response), instance };
  } catch {
    return undefined;
  }
}
