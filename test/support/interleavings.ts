/** Runs one request when the schedule gives its task the turn. */
export type Step = <T>(request: () => Promise<T>) => Promise<T>;
type Task = (step: Step) => Promise<unknown>;

interface Outcome {
  /** The task of each request, such as `'ABAB'`. */
  readonly order: string;
  readonly A: PromiseSettledResult<unknown>;
  readonly B: PromiseSettledResult<unknown>;
}

/**
 * Calls `scenario` once for every order in which two sequential tasks can send their requests. Orders are discovered
 * depth first, so the requests of a task may depend on earlier replies.
 */
export async function everyInterleaving(
  scenario: (run: (a: Task, b: Task) => Promise<Outcome>) => Promise<void>,
): Promise<void> {
  const prefixes = [''];
  while (prefixes.length > 0) {
    const prefix = prefixes.pop()!;
    await scenario(async (taskA, taskB) => {
      const [a, b] = [await start(taskA), await start(taskB)];
      let order = '';
      while (!a.result || !b.result) {
        if (order.length >= prefix.length && !a.result && !b.result) prefixes.push(`${order}B`);
        const turn = prefix[order.length] ?? (a.result ? 'B' : 'A');
        order += turn;
        await (turn === 'A' ? a : b).advance();
      }
      return { order, A: a.result, B: b.result };
    });
  }
}

interface PausedTask {
  result?: PromiseSettledResult<unknown>;
  /** Lets the task run until it reaches its next request or ends. */
  advance(): Promise<void>;
}

async function start(task: Task): Promise<PausedTask> {
  let onPause: () => void;
  let resume = (): void =>
    void Promise.allSettled([task(step)]).then(([result]) => {
      paused.result = result;
      onPause();
    });
  const step: Step = (request) =>
    new Promise<void>((resolve) => {
      resume = resolve;
      onPause();
    }).then(request);
  const paused: PausedTask = {
    advance: () =>
      new Promise((resolve) => {
        onPause = resolve;
        resume();
      }),
  };
  await paused.advance();
  return paused;
}
