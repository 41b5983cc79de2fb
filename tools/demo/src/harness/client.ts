import { request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { WAIT_MS } from '../instance/lock-options.js';

const MAX_ATTEMPTS = 8;
export const ACCEPT_TIMEOUT_MS = 8_000;
/** Exceeds `wait`, because an earlier retry would only join the queue in which its first attempt still waits. */
export const RESPONSE_TIMEOUT_MS = WAIT_MS + 10_000;
const PROBE_TIMEOUT_MS = 20_000;

export interface Reply {
  readonly status: number;
  readonly body: string;
  /** The instance that responded. */
  readonly instance: string;
}

/** The final response to a request, after any retries. */
export interface FinalReply extends Reply {
  /** The time from the first attempt to the response, in milliseconds. */
  readonly time: number;
}

export interface RequestOptions {
  /**
   * How long to wait for an instance to accept the request before retrying, in milliseconds. It doubles with each
   * attempt, because on a slow machine the abandoned connections lengthen the queue of those that wait to be accepted.
   */
  readonly acceptTimeout?: number;
  /** Receives the response of each attempt, also one that is retried. */
  readonly onReply?: (reply: Reply) => void;
  readonly signal: AbortSignal;
}

/** Sends a POST request, and retries with the same body after a timeout, a connection error or a 5xx status. */
export async function post(
  url: string,
  body: object,
  { acceptTimeout = ACCEPT_TIMEOUT_MS, onReply, signal }: RequestOptions,
): Promise<FinalReply> {
  const start = performance.now();
  for (let attempts = 1; ; attempts += 1) {
    try {
      const reply = await postOnce(url, body, acceptTimeout * 2 ** (attempts - 1), signal);
      onReply?.(reply);
      if (reply.status >= 500) throw new Error(`status ${reply.status}: ${reply.body}`);
      return { ...reply, time: performance.now() - start };
    } catch (cause) {
      signal.throwIfAborted();
      if (attempts === MAX_ATTEMPTS)
        throw new Error(`${url} failed after ${attempts} attempts: ${(cause as Error).message}`, { cause });
    }
    await setTimeout(50);
  }
}

/**
 * Sends one request per instance, and returns whether any gets a response. Like a health check, this takes paused
 * instances out of rotation: `node:cluster` gives an instance no further connection until it has accepted the last one.
 */
export async function anyResponds(url: string, instances: number): Promise<boolean> {
  const probe = () => postOnce(url, {}, PROBE_TIMEOUT_MS).then(() => true);
  return Promise.any(Array.from({ length: instances }, probe)).catch(() => false);
}

/**
 * A connection that `node:cluster` has given to a paused or killed instance stays open without a response, like that of
 * a request that waits for a lock. `Expect: 100-continue` tells them apart: an instance accepts the request at once,
 * and only then receives its body. Until then, the request can be repeated early, because it cannot have run.
 */
async function postOnce(url: string, body: object, acceptTimeout: number, signal?: AbortSignal): Promise<Reply> {
  const headers = { 'content-type': 'application/json', expect: '100-continue' };
  // `agent: false` opens a connection per request, so that requests are spread over the instances.
  const sent = request(url, { method: 'POST', agent: false, headers, timeout: acceptTimeout, signal });
  let timeoutMessage = `timed out after ${acceptTimeout} ms, before an instance had accepted the request`;
  sent.on('timeout', () => sent.destroy(new Error(timeoutMessage)));
  sent.on('continue', () => {
    timeoutMessage = `timed out after ${RESPONSE_TIMEOUT_MS} ms without a response`;
    sent.setTimeout(RESPONSE_TIMEOUT_MS).end(JSON.stringify(body));
  });
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    sent.on('response', resolve).on('error', reject);
  });
  return { status: response.statusCode!, body: await text(response), instance: String(response.headers['x-instance']) };
}
