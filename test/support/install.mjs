// Installs what `npm test` needs. The packages and the servers are installed side by side, because both mostly wait.
import { spawn } from 'node:child_process';
import { once } from 'node:events';

async function run(...args) {
  const [status] = await once(spawn(process.execPath, args, { stdio: 'inherit' }), 'exit');
  if (status !== 0) process.exitCode = 1;
}

await Promise.all([
  run('scripts/bootstrap.mjs', '--test'),
  run('scripts/embed-inspector-page.mjs'),
  run('tools/servers/install.mjs', '--optional'),
]);
