import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { onEnd } from './cleanup.mjs';
import { root } from './root.mjs';

const entry = (name, protocol) => ({
  protocol,
  start: (options) => startPrivateServer(name, options),
  variable: `TEST_${name.toUpperCase()}_URL`,
});

/**
 * For each store with a server: its URL scheme, how to start a private server, and the variable for an external one.
 */
export const SERVERS = {
  redis: entry('redis', /^rediss?:/),
  redlock: entry('redlock', /^redlock:/),
  postgres: entry('postgres', /^postgres(ql)?:/),
  mysql: entry('mysql', /^mysql:/),
  mongodb: entry('mongodb', /^mongodb(\+srv)?:/),
  etcd: entry('etcd', /^https?:/),
  zookeeper: entry('zookeeper', /^zookeeper:/),
};

/**
 * Starts a private server, the way the tests do, until the script ends.
 *
 * @param options see tools/servers/serve.ts
 * @returns its URL
 */
async function startPrivateServer(name, options) {
  const server = spawn(process.execPath, ['--import', 'tsx', 'tools/servers/serve.ts', name, JSON.stringify(options)], {
    cwd: root,
    stdio: ['pipe', 'pipe', 'inherit'],
    // Ctrl-C is for the script, which then ends the server's input.
    detached: true,
  });
  const ended = once(server, 'close');
  onEnd(async () => {
    server.stdin.end();
    await ended;
  });
  let output = '';
  server.stdout.on('data', (data) => (output += data));
  await Promise.race([once(server.stdout, 'data'), ended]);
  if (output === '') throw new Error(`the ${name} server did not start`);
  return output.trim();
}
