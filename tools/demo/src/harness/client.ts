import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { within } from './time-limit.js';

const MAX_ATTEMPTS = 8;
const PROBE_TIMEOUT_MS = 20_000;

interface Reply {
  readonly status: number;
  readonly body: string;
  /** The instance that responded. */
  readonly instance: string;
}

/** The final response to a request, after any retries. */
export interface FinalReply extends Reply {
  readonly tries: number;
  /** The time from the first attempt to the response, in milliseconds. */
  readonly time: number;
}

export interface RequestOptions {
  /** How long to wait for a response before retrying, in milliseconds. */
  readonly timeout?: number;
  readonly signal: AbortSignal;
}

/** Sends a POST request, and retries with the same body after a timeout, a connection error or a 5xx status. */
export async function post(
  url: string,
  body: object,
  { timeout = 20_000, signal }: RequestOptions,
): Promise<FinalReply> {
  const start = performance.now();
  for (let tries = 1; ; tries += 1) {
    const answer = await within(timeout, signal, (either) => tryPost(url, body, either));
    signal.throwIfAborted();
    if (answer && answer.status < 500) return { ...answer, tries, time: performance.now() - start };
    if (tries === MAX_ATTEMPTS)
      throw new Error(`${url} failed after ${tries} attempts: ${answer?.body ?? 'no connection'}`);
    await setTimeout(50);
  }
}

/**
 * Sends one request per instance, and returns whether any gets a response. Like a health check, this takes paused
 * instances out of rotation: `node:cluster` gives an instance no further connection until it has accepted the last one.
 */
export async function anyResponds(url: string, instances: number): Promise<boolean> {
  const probe = async (): Promise<true> => {
    if (await tryPost(url, {}, AbortSignal.timeout(PROBE_TIMEOUT_MS))) return true;
    throw new Error('No response');
  };
  return Promise.any(Array.from({ length: instances }, probe)).catch(() => false);
}

async function tryPost(url: string, body: object, signal: AbortSignal): Promise<Reply | undefined> {
  try {
    // `agent: false` opens a connection per request, so that requests are spread over the instances.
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
