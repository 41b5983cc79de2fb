const undo = [];

/** Has something undone when {@link cleanUp} runs or the script is interrupted; what came last goes first. */
export function onEnd(work) {
  undo.push(work);
}

/** Runs all clean-ups. If one fails, it then exits, because what is left could keep the process alive. */
export async function cleanUp() {
  let hasFailed = false;
  while (undo.length > 0) {
    try {
      await undo.pop()();
    } catch (error) {
      console.error(`While cleaning up: ${error.detail ?? error.message}`);
      hasFailed = true;
    }
  }
  if (hasFailed) process.exit(1);
}

let interrupted;

/** Whether what fails now fails because the script is being ended. */
export const isInterrupted = () => interrupted !== undefined;

for (const [signal, code] of Object.entries({ SIGINT: 130, SIGTERM: 143, SIGHUP: 129 })) {
  process.on(signal, () => {
    if (interrupted !== undefined) {
      // npm passes on what the terminal has sent to all. Who asks again later does not want to wait.
      if (performance.now() - interrupted > 1_000) process.exit(code);
      return;
    }
    interrupted = performance.now();
    console.error('Interrupted.');
    void cleanUp().then(() => process.exit(code));
  });
}
