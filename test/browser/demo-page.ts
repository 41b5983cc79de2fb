import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { DatabaseSync, type SQLInputValue } from 'node:sqlite';
import type { Page } from 'playwright-core';
import type { PageState } from '../../tools/demo/src/page/page-contract.js';
import { USER_ENVIRONMENT } from '../support/user-environment.js';

/** `npm run demo -- --open`, as a user starts it, and the database behind it. */
export class DemoPage {
  private constructor(
    private readonly script: ChildProcess,
    private readonly folder: string,
    readonly url: string,
  ) {}

  /** @param port any free one unless it is given */
  static async start(port = '0', variables = {}): Promise<DemoPage> {
    // Its database is there.
    const folder = mkdtempSync(join(tmpdir(), 'demo-page-'));
    const script = spawn(process.execPath, ['tools/demo/cli/demo.mjs', '--open', '--quick'], {
      env: { ...USER_ENVIRONMENT, BROWSER: 'none', PORT: port, TMPDIR: folder, ...variables },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    for await (const line of createInterface({ input: script.stdout! })) {
      const [url] = /http:\S+/.exec(line) ?? [];
      if (url !== undefined) return new DemoPage(script, folder, url);
    }
    throw new Error('The demo has ended.');
  }

  /** What the page is sent first. */
  async state(): Promise<PageState> {
    const { body } = await fetch(`${this.url}/events`);
    let text = '';
    for await (const part of body!.pipeThrough(new TextDecoderStream())) {
      text += part;
      const [, state] = /^data: (.*)\n\n/m.exec(text) ?? [];
      if (state !== undefined) return JSON.parse(state) as PageState;
    }
    throw new Error('The demo says nothing.');
  }

  /**
   * Suspends the instances without telling the demo, so that its next run lasts until {@link unfreeze}. Call it between
   * runs: an instance that is suspended during a write keeps the SQLite file locked.
   */
  freeze(): Promise<void> {
    return this.signalRunningInstances('SIGSTOP');
  }

  /** Lets the instances continue, except those that a visitor has paused. */
  unfreeze(): Promise<void> {
    return this.signalRunningInstances('SIGCONT');
  }

  private async signalRunningInstances(signal: NodeJS.Signals): Promise<void> {
    const { instances } = await this.state();
    for (const { pid, state } of instances) if (state === 'running') process.kill(pid, signal);
  }

  /** Where the link to the inspector leads. */
  async inspector(): Promise<string> {
    const { headers } = await fetch(`${this.url}/inspector`, { redirect: 'manual' });
    return headers.get('location')!;
  }

  /** The rows that a query gives. */
  query<Row>(sql: string, ...values: readonly SQLInputValue[]): Row[] {
    const [demo] = readdirSync(this.folder).filter((name) => name.startsWith('lock-demo-'));
    const database = new DatabaseSync(join(this.folder, demo!, 'shop.sqlite'), { readOnly: true });
    try {
      return database.prepare(sql).all(...values) as Row[];
    } finally {
      database.close();
    }
  }

  async stop(): Promise<void> {
    const ended = once(this.script, 'close');
    this.script.kill('SIGTERM');
    await ended;
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** Opens a scenario by its link. A click returns before the page has shown it. */
export async function openScenario(page: Page, name: string): Promise<void> {
  await page.getByRole('link', { name }).click();
  await page.locator('nav a[aria-current=page]', { hasText: name }).waitFor();
  await page.locator(':is(#scenario, #pitfalls):not([hidden])').waitFor();
}
