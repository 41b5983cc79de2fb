// Remote calls to a child process.
import { fork } from 'node:child_process';
import { once } from 'node:events';

/** Starts a worker. It inherits the CPUs of this process, and exits with it. */
export const startWorker = (file) =>
  fork(file, { execArgv: ['--expose-gc'], serialization: 'advanced', stdio: ['ignore', 2, 2, 'ipc'] });

/** Runs a command in a worker, and resolves to its result. A worker takes one request at a time. */
export async function request(worker, command, parameters) {
  const listening = new AbortController();
  worker.send({ command, parameters });
  try {
    const [{ result, error }] = await Promise.race([
      once(worker, 'message', listening),
      once(worker, 'exit', listening).then(([code]) => [{ error: `a worker exited with ${code}` }]),
    ]);
    if (error) throw new Error(error);
    return result;
  } finally {
    listening.abort();
  }
}

/** Runs a worker's command `close`, and waits for its exit, which would otherwise disturb the next measurement. */
export async function stopWorker(worker) {
  await request(worker, 'close');
  worker.disconnect();
  await once(worker, 'exit');
}

/** Serves requests in a worker. `commands` are async functions by name. */
export function serve(commands) {
  process.once('disconnect', () => process.exit());
  process.on('message', ({ command, parameters }) =>
    commands[command](parameters).then(
      (result) => process.send({ result }),
      (error) => process.send({ error: error.stack }),
    ),
  );
}
