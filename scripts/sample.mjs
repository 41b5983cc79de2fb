// Builds the sample application, and runs it in this process.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const PARENT_POLL_MS = 200;

const parent = process.ppid;
const sample = new URL('../sample-app/', import.meta.url);
process.chdir(fileURLToPath(sample));

const { status } = spawnSync('npm run --silent build', { shell: true, stdio: 'inherit' });
if (status !== 0) process.exit(status ?? 1);

// npm passes SIGTERM on to the shell of its script, and some shells exit without passing it further. `exec` would
// remove the shell, but Windows does not have it.
const poll = setInterval(() => {
  if (process.ppid === parent) return;
  clearInterval(poll);
  process.kill(process.pid, 'SIGTERM');
}, PARENT_POLL_MS).unref();

// A local Redis has neither an append-only file nor a replica, which the sample's durable job needs in production.
process.env.NODE_ENV ??= 'development';
await import(new URL('dist/main.js', sample).href);
