import { fork } from 'node:child_process';
import { once } from 'node:events';
import { onEnd } from '../../shared/cleanup.mjs';
import { root } from '../../shared/root.mjs';

/**
 * Puts servers behind a proxy that adds `roundTrip` ms. It has a process of its own, so that a busy caller does not
 * delay its timers.
 *
 * @param urls server URLs by their name in the context
 * @returns the URLs to use instead. With a round trip of 0 there is no proxy.
 */
export async function withRoundTrip(urls, roundTrip) {
  if (roundTrip === 0) return urls;
  const proxy = fork(new URL('round-trip.process.mjs', import.meta.url), { cwd: root, execArgv: ['--import', 'tsx'] });
  onEnd(() => proxy.kill());
  // Redlock has several addresses, and no suite runs it with a round trip.
  proxy.send({ roundTrip, urls: Object.entries(urls).filter(([name]) => name !== 'redlockUrl') });
  const [proxied] = await Promise.race([once(proxy, 'message'), once(proxy, 'exit').then(() => [])]);
  if (proxied === undefined) throw new Error(`The proxy for a round trip of ${roundTrip} ms did not start.`);
  return proxied;
}
