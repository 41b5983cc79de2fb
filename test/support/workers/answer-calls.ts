type Command = (...args: never[]) => Promise<unknown>;

interface Call {
  readonly id: number;
  readonly command: string;
  readonly args: readonly unknown[];
}

/** The worker's side of a `WorkerProcess`: runs the commands that its parent calls, and exits with it. */
export function answerCalls(commands: Readonly<Record<string, Command>>): void {
  process.on('message', ({ id, command, args }: Call) => {
    const run = commands[command] as (...values: readonly unknown[]) => Promise<unknown>;
    run(...args).then(
      (value) => process.send?.({ id, value }),
      (error: unknown) => process.send?.({ id, error: error instanceof Error ? error.stack : String(error) }),
    );
  });
  process.on('disconnect', () => process.exit(0));
  process.send?.({ id: 0 });
}
