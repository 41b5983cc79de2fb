// Drives the page as a visitor does, and compares it with the database. `npm run demo` runs every strategy.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { barriersOf, TestBrowser, writePicture } from './browser.js';
import { DemoPage, openScenario } from './demo-page.js';

jest.setTimeout(180_000);

let browser: TestBrowser;
let demo: DemoPage;
let page: Page;

beforeAll(async () => {
  [browser, demo] = await Promise.all([TestBrowser.start(), DemoPage.start()]);
  page = await browser.open(demo.url, { viewport: { width: 1100, height: 800 } });
  page.setDefaultTimeout(60_000);
});
afterAll(async () => {
  await Promise.all([browser.stop(), demo.stop()]);
});

const count = (sql: string): number => demo.query<{ n: number }>(`SELECT COUNT(*) AS n FROM ${sql}`)[0]!.n;
const accounts = (last: number): string => `(SELECT id FROM account ORDER BY rowid DESC LIMIT ${last})`;

/** Queries for the last run's results in the database, by column title. */
const TRUTH: Readonly<Record<string, () => number>> = {
  sold: () => count("purchase WHERE item LIKE (SELECT substr(id, 1, 13) || '%' FROM item ORDER BY rowid DESC LIMIT 1)"),
  'manual duplicates': () =>
    count(
      'unconstrained_shipment WHERE order_id = (SELECT order_id FROM unconstrained_shipment ORDER BY rowid DESC LIMIT 1)',
    ) - 1,
  completed: () => count(`transfer WHERE from_account IN ${accounts(2)}`),
  vouchers: () => count(`voucher WHERE account IN ${accounts(1)}`),
};

/** Picks up to `most` evenly spaced items, including the first and the last. */
function spread<T>(all: readonly T[], most: number): T[] {
  const step = Math.max(1, (all.length - 1) / (most - 1));
  return Array.from({ length: Math.min(most, all.length) }, (_, index) => all[Math.round(index * step)]!);
}

/** Runs one strategy, and returns its results by column title. */
async function run(row: Locator): Promise<Record<string, string>> {
  await row.getByRole('button', { name: /^Run/ }).click();
  // The click disables the buttons synchronously. A short run may finish before its start is observed.
  await page.locator('#all:enabled').waitFor();
  const titles = await page.locator('#columns th').allInnerTexts();
  const cells = await row.locator('td').allInnerTexts();
  return Object.fromEntries(titles.map((title, index) => [title, cells[index]!]));
}

it.each([
  ['Flash sale', { 0: '✗', 2: '✓' }, 'sold'],
  ['Payment callback', { 0: '✗', 3: '✗' }, 'manual duplicates'],
  ['Transfer', { 2: '✓' }, 'completed'],
  ['Settlement', { 0: '✗' }, 'vouchers'],
])('%s: shows a fault, its fix, and results that match the database', async (name, verdicts, column) => {
  await openScenario(page, name);
  for (const [index, verdict] of Object.entries(verdicts)) {
    const row = page.locator('#rows tr').nth(Number(index));
    const figures = await run(row);
    expect(Number(figures[column])).toBe(TRUTH[column]!());
    expect(await row.locator('td:not([hidden])').allInnerTexts()).not.toContain('');
    expect(await row.locator('.bad, .good').innerText()).toMatch(verdict);
    expect((await page.locator('#code').innerText()).length).toBeGreaterThan(100);
  }
  expect(await barriersOf(page)).toEqual([]);
  const wider = 'document.querySelector(".wide").scrollWidth - document.querySelector(".wide").clientWidth';
  expect(await page.evaluate<number>(wider)).toBe(0);
});

it('Transfer: shows the balances that it expects beside those that it finds', async () => {
  await openScenario(page, 'Transfer');
  const balances = async (row: number): Promise<string[]> => {
    await run(page.locator('#rows tr').nth(row));
    return page.locator('#data dd').allInnerTexts();
  };
  expect(await balances(2)).toEqual(['11,970', '11,970', '8,030', '8,030']);
  expect(await page.locator('#steps').innerText()).toContain('Ann should have 11,970 and has 11,970');
  const [ann, bob] = demo.query<{ points: number }>('SELECT points FROM account ORDER BY rowid DESC LIMIT 2').reverse();
  expect([ann!.points, bob!.points]).toEqual([11_970, 8_030]);
  expect(await balances(0)).toEqual([expect.any(String), '11,970', expect.any(String), '8,030']);
});

it('Settlement: shows both holders for long enough to see them', async () => {
  await openScenario(page, 'Settlement');
  // The page times itself, because a test may be too slow to look in time.
  await page.evaluate(`new MutationObserver(() => {
    if (document.querySelector('li.stale') && document.querySelector('li.holds')) window.bothFrom ??= performance.now();
    else if (window.bothFrom) window.bothUntil ??= performance.now();
  }).observe(document.getElementById('instances'), { subtree: true, attributes: true })`);
  expect(await run(page.locator('#rows tr').nth(3))).toMatchObject({ 'concurrent holders': '2' });
  expect(await page.evaluate<number>('window.bothUntil - window.bothFrom')).toBeGreaterThan(1_000);
  expect(await page.locator('#steps').innerText()).toMatch(/Two holders are at work: instance-\d+ and instance-\d+/);
});

it('Cluster cron: shows a fault, its fix, and results that match the database', async () => {
  await openScenario(page, 'Cluster cron');
  const unrelatedRuns = (): number => count("job_run WHERE job LIKE '%import'");
  const before = unrelatedRuns();
  for (const [index, job] of ['plain', 'report'].entries()) {
    const row = page.locator('#rows tr').nth(index);
    const { runs } = await run(row);
    expect(await page.locator('#data dd').innerText()).toBe(runs);
    expect(await row.locator('.bad, .good').innerText()).toMatch(index === 0 ? '✗' : '✓');
    expect(count(`job_run WHERE job = '${job}'`)).toBeGreaterThanOrEqual(Number(runs));
  }
  // Jobs that these strategies do not observe are not scheduled, so they log nothing.
  expect(unrelatedRuns()).toBe(before);
});

it('shows who takes over from a holder that is killed, and lets a visitor kill another one', async () => {
  await openScenario(page, 'Flash sale');
  const film: Buffer[] = [];
  const rows = page.locator('#rows tr');
  await rows.nth(3).getByRole('button', { name: /^Run/ }).click();
  // Until the run starts, the page may show the steps of an earlier sale.
  await page.locator('tr.running').waitFor();
  await page.getByText('buyers for').waitFor();
  const takeover = /takes over the lock from the killed instance-\d+/;
  const takenOver = page.getByText(takeover);
  while (!(await takenOver.isVisible()) && (await page.locator('tr.running').count()) > 0)
    film.push(await page.screenshot());
  expect(await page.locator('#steps').innerText()).toMatch(takeover);
  film.push(await page.screenshot());
  await page.locator('tr.running').waitFor({ state: 'detached' });
  film.push(await page.screenshot());
  expect(await page.locator('#steps').innerText()).toContain('90 buyers');
  expect(await page.locator('#answered-text').innerText()).toBe('90 of 90 requests completed');
  expect(await page.locator('#source-title').innerText()).toBe('Code: @DistributedLock, holder killed');
  writePicture('docs/demo/takeover.png', spread(film, 10), 700);

  await rows.nth(2).getByRole('button', { name: /^Run/ }).click();
  await page.locator('#rows tr:nth-child(3).running, #all:enabled').first().waitFor();
  await page.getByRole('button', { name: /^Kill/ }).first().click();
  await page.locator('li.killed').waitFor();
  await page.locator('tr.running').waitFor({ state: 'detached' });
  expect(await rows.nth(2).locator('.good').innerText()).toBe('0 ✓');
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme });
    writePicture(`docs/demo/${colorScheme}.png`, [await page.screenshot()]);
  }
});

it('runs pitfalls, and shows lists, numbers and booleans in their results', async () => {
  await openScenario(page, 'Five pitfalls');
  const expected = {
    'bare-delete': ['holders\nnext, third ✗', 'holders\nnext ✓'],
    'needless-lock': ['sold\n1,000\nper second', 'sold\n1,000\nper second'],
    failover: ['held twice\nyes\nnewer write lost\nyes ✗', 'held twice\nyes\nnewer write lost\nno ✓'],
  };
  for (const [name, [wrong, right]] of Object.entries(expected)) {
    const card = page.locator(`[data-name="${name}"]`);
    await card.getByRole('button', { name: /^Try it/ }).click();
    await card.locator('.good').first().waitFor();
    const [left, beside] = await card.locator('dl').allInnerTexts();
    expect(left).toContain(wrong);
    expect(beside).toContain(right);
  }
  expect(await barriersOf(page)).toEqual([]);
});

it('switches to another lock store, and links to the inspector', async () => {
  await openScenario(page, 'Transfer');
  await page.getByLabel('Lock store').selectOption('redis');
  await page.getByText('Opening redis').waitFor();
  await page.getByText('Opening redis').waitFor({ state: 'detached' });
  expect(await run(page.locator('#rows tr').nth(2))).toMatchObject({ 'timed out': '0', 'balance error': '0' });
  await openScenario(page, 'Cluster cron');
  await run(page.locator('#rows tr').nth(1));
  const inspector = await browser.open(await demo.inspector());
  await inspector.locator('#jobs li', { hasText: /^report.*last tick .* on instance-\d+/s }).waitFor();
  expect(await inspector.locator('#rows').innerText()).not.toContain('report');
  expect(await barriersOf(inspector)).toEqual([]);
  // A tab opened later shows the section that its URL names.
  const other = await browser.open(`${demo.url}/#pitfalls`);
  await other.getByRole('button', { name: 'Try it: A bare DEL' }).waitFor();
});

if (process.env['WRITE_PICTURES']) {
  it('pictures the inspector during a sale', async () => {
    const inspector = await browser.open(await demo.inspector(), { viewport: { width: 1280, height: 590 } });
    await openScenario(page, 'Flash sale');
    const sale = { isPictured: false };
    const picture = async (): Promise<void> => {
      await inspector.locator('#rows tr', { hasText: 'stock:' }).first().waitFor({ timeout: 120_000 });
      for (const colorScheme of ['dark', 'light'] as const) {
        await inspector.emulateMedia({ colorScheme });
        writePicture(`docs/inspector/${colorScheme}.png`, [await inspector.screenshot()]);
      }
    };
    await run(page.locator('#rows tr').nth(2));
    const pictured = picture().finally(() => (sale.isPictured = true));
    while (!sale.isPictured) await run(page.locator('#rows tr').nth(3));
    await pictured;
  }, 300_000);
}

it('is accessible on a phone, and makes no requests to other hosts', async () => {
  const phone = await browser.open(`${demo.url}/#settlement`, { viewport: { width: 375, height: 740 } });
  await phone.locator('#rows tr', { hasText: 'no renewal' }).waitFor();
  expect(await barriersOf(phone)).toEqual([]);
  expect(browser.problems).toEqual([]);
});
