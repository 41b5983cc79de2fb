import { describe, expect, it } from '@jest/globals';
import { within } from '../../../lib/core/deadline.js';
import { block, elapse, nextTurn } from '../../support/time.js';

describe('a request that a stall of the event loop holds back past its timeout', () => {
  /** Like node-redis, this client writes at the end of the turn. */
  async function sendThenStall(server: () => Promise<string>): Promise<string> {
    const reply = within(nextTurn().then(server), 50, 'the request');
    block(400);
    return reply;
  }

  it('gets the reply that arrives a round trip later', async () => {
    expect(await sendThenStall(() => elapse(20, 'reply'))).toBe('reply');
  });

  it('still times out if the server is silent', async () => {
    const silence = () => new Promise<string>(() => undefined);
    await expect(sendThenStall(silence)).rejects.toThrow('the request got no reply within 50 ms');
  });
});
