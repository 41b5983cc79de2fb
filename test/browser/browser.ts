import { AxeBuilder } from '@axe-core/playwright';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { chromium, type Browser, type BrowserContextOptions, type Locator, type Page } from 'playwright-core';
import UPNG from 'upng-js';
import { binary, findChromium } from '../../tools/servers/binaries.mjs';

/** Chromium as the tests use it: each page says what was wrong with it. */
export class TestBrowser {
  readonly #problems: string[] = [];

  private constructor(private readonly browser: Browser) {}

  static async start(): Promise<TestBrowser> {
    const browser = await chromium.launch({
      executablePath: findChromium() ?? binary('chromium'),
      // It cannot make its sandbox in a container, nor as root.
      args: ['--no-sandbox', '--disable-dev-shm-usage'],
    });
    return new TestBrowser(browser);
  }

  /** Opens a page that may load from its own origin only. */
  async open(url: string, options: BrowserContextOptions = {}): Promise<Page> {
    const context = await this.browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
    const page = await context.newPage();
    const { origin } = new URL(url);
    page.on('request', (request) => {
      if (new URL(request.url()).origin !== origin) this.#problems.push(`a request to ${request.url()}`);
    });
    page.on('pageerror', (error) => this.#problems.push(String(error)));
    page.on('console', (message) => {
      // A refused request is what some tests are about.
      const refused = message.text().startsWith('Failed to load resource');
      if (message.type() === 'error' && !refused) this.#problems.push(message.text());
    });
    await page.goto(url);
    return page;
  }

  /** What pages have asked of other hosts, what their policy has refused, and their errors. */
  get problems(): readonly string[] {
    return this.#problems;
  }

  async stop(): Promise<void> {
    await this.browser.close();
  }
}

/** What keeps some people from using a page, in light and in dark, and whether it sticks out at the side. */
export async function barriersOf(page: Page): Promise<string[]> {
  const found: string[] = [];
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
    const { violations } = await new AxeBuilder({ page }).setLegacyMode().analyze();
    const places = violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(' ')}`);
    found.push(...places.map((place) => `${colorScheme}: ${place}`));
  }
  const { scrollWidth, clientWidth } = await page.evaluate<{ scrollWidth: number; clientWidth: number }>(
    '(({ scrollWidth, clientWidth }) => ({ scrollWidth, clientWidth }))(document.documentElement)',
  );
  if (scrollWidth > clientWidth) found.push(`the page is ${scrollWidth} wide, its window ${clientWidth}`);
  return found;
}

/** The name of the focused element, or `'BODY'` if the focus was lost. */
export function focusOf(page: Page): Promise<string> {
  return page.evaluate<string>(`((element) => element === document.body ? 'BODY' :
    element.ariaLabel ?? element.labels?.[0]?.firstChild.textContent.trim() ?? element.textContent)(document.activeElement)`);
}

/** Whether all of an element is within the window, and not covered by another. */
export function isInView(locator: Locator): Promise<boolean> {
  return locator.evaluate((element) => {
    const { left, top, right, bottom } = element.getBoundingClientRect();
    const at = (x: number, y: number) => element.contains(element.ownerDocument.elementFromPoint(x, y));
    return at((left + right) / 2, top + 2) && at((left + right) / 2, bottom - 2);
  });
}

/**
 * Writes pictures for the documentation, as one file that shows them in turn. Only with `WRITE_PICTURES=1`.
 *
 * @param delay how long each is shown, in ms
 */
export function writePicture(file: string, shots: readonly Buffer[], delay = 1_000): void {
  if (!process.env['WRITE_PICTURES']) return;
  const frames = shots.map((shot) => UPNG.decode(new Uint8Array(shot).buffer));
  const [{ width, height }] = frames as [UPNG.Image];
  const colours = 48;
  const pixels = frames.map((frame) => UPNG.toRGBA8(frame)[0]!);
  const delays = frames.map(() => delay);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, Buffer.from(UPNG.encode(pixels, width, height, colours, delays)));
}
