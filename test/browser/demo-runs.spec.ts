// Impatient visitors: they double-click, switch scenarios, open a second tab and kill every instance.
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, jest } from '@jest/globals';
import type { Locator, Page } from 'playwright-core';
import { elapse } from '../support/time.js';
import { focusOf, isInView, TestBrowser } from './browser.js';
import { DemoPage, openScenario } from './demo-page.js';

jest.setTimeout(120_000);

let browser: TestBrowser;
let demo: DemoPage;
let page: Page;

beforeAll(async () => {
  [browser, demo] = await Promise.all([TestBrowser.start(), DemoPage.start()]);
});
beforeEach(async () => {
  page = await open('flash-sale');
});
afterEach(() => Promise.all([page.close(), demo.unfreeze()]));
afterAll(async () => {
  await Promise.all([browser.stop(), demo.stop()]);
});

async function open(scenario: string): Promise<Page> {
  const opened = await browser.open(`${demo.url}/#${scenario}`, { viewport: { width: 1100, height: 800 } });
  opened.setDefaultTimeout(60_000);
  await opened.locator('#all').waitFor();
  return opened;
}

const runButtons = (of: Page): Locator => of.locator('#rows .run');
const free = (of: Page): Promise<void> => of.locator('#all:enabled').waitFor();
const problem = (): Locator => page.getByRole('alert');

/** Starts a run that cannot end before `demo.unfreeze()`. On a busy machine, a few clicks outlast any other run. */
async function startFrozenRun(): Promise<void> {
  await openScenario(page, 'Settlement');
  await demo.freeze();
  await runButtons(page).nth(1).click();
  await page.locator('tr.running').waitFor();
}

async function startShortRun(): Promise<void> {
  await openScenario(page, 'Transfer');
  await runButtons(page).nth(2).click();
}

/** Sends a request as the page does, and returns the status. */
async function post(path: string, body: object = {}): Promise<number> {
  const headers = { 'content-type': 'application/json', 'sec-fetch-site': 'same-origin' };
  return (await fetch(`${demo.url}/${path}`, { method: 'POST', headers, body: JSON.stringify(body) })).status;
}

it('"Run all" continues its scenario when another is opened, and after a reload', async () => {
  await demo.freeze();
  await page.locator('#all').click();
  await page.locator('tr.running').waitFor();
  await openScenario(page, 'Transfer');
  await page.reload();
  await page.locator('#stop:enabled').waitFor();
  await demo.unfreeze();
  await free(page);
  expect(await problem().isVisible()).toBe(false);
  // The output of one scenario is hidden while another is open.
  expect(await page.locator('#steps').isVisible()).toBe(false);
  await openScenario(page, 'Flash sale');
  expect(await page.locator('#steps').isVisible()).toBe(true);
  expect(await page.locator('#rows :is(.good, .bad)').count()).toBe(6);
});

it('a second click starts no run in any tab, and the first run can still be stopped', async () => {
  const other = await open('transfer');
  await openScenario(page, 'Cluster cron');
  await page.locator('#all').dblclick();
  for (const tab of [page, other]) {
    await tab.locator('#stop:enabled').waitFor();
    expect(await tab.locator('#rows .run:enabled, #all:enabled').count()).toBe(0);
  }
  const again = `fetch('run', { method: 'POST', headers: { 'Content-Type': 'application/json' },
    body: '{ "scenario": "flash-sale", "protections": ["update"] }' }).then(({ status }) => status)`;
  expect(await other.evaluate(again)).toBe(409);
  expect(await problem().isVisible()).toBe(false);
  await other.locator('#stop').click();
  await Promise.all([free(page), free(other)]);
  expect(await page.locator('tr.running').count()).toBe(0);
});

it('shows which instance is paused, and resumes it for the next run', async () => {
  await startFrozenRun();
  await page
    .getByRole('button', { name: /^Pause/ })
    .first()
    .click();
  await page.getByText(/^Paused: instance-\d+\./).waitFor();
  await demo.unfreeze();
  // No connection goes to the paused instance.
  const inspector = await browser.open(await demo.inspector());
  await inspector.locator('#jobs li').first().waitFor();
  await inspector.close();
  await page.evaluate("document.getElementById('stop').click()");
  await free(page);
  await startShortRun();
  await page.locator('#instances .paused').waitFor({ state: 'detached' });
  await free(page);
});

it('shows a visible error when all instances have exited, and links to the inspector of the new ones', async () => {
  const before = await demo.inspector();
  await startFrozenRun();
  const kill = page.getByRole('button', { name: /^Kill/ });
  for (const others of [2, 1, 0]) {
    await kill.first().click();
    await kill.nth(others).waitFor({ state: 'detached' });
  }
  await page.getByText('All instances have exited').waitFor();
  const refused = await fetch(`${demo.url}/inspector`);
  expect(await refused.text()).toMatch(/^The instances serve the inspector, and none is running/);
  expect(await post('instances/instance-1/pause')).toBe(409);
  await page.locator('#source').scrollIntoViewIfNeeded();
  expect((await problem().boundingBox())!.y).toBeGreaterThanOrEqual(0);
  await startShortRun();
  await free(page);
  expect(await demo.inspector()).not.toBe(before);
  expect((await fetch(await demo.inspector())).status).toBe(200);
});

it('hides an error when another scenario is opened, and when another tab starts a run', async () => {
  const other = await open('transfer');
  expect(await post('run', { scenario: 'none', protections: ['none'] })).toBe(202);
  for (const tab of [page, other]) await tab.getByRole('alert').waitFor();
  await openScenario(page, 'Settlement');
  expect(await problem().isVisible()).toBe(false);
  await startShortRun();
  await free(page);
  await other.locator('#rows tr:nth-child(3) .good').waitFor();
  expect(await other.getByRole('alert').isVisible()).toBe(false);
  await other.close();
});

it('while the store is switching, refuses actions and makes the inspector wait', async () => {
  expect(await post('store', { name: 'sqlite' })).toBe(202);
  const [inspector, ...statuses] = await Promise.all([
    fetch(`${demo.url}/inspector`),
    post('store', { name: 'sqlite' }),
    post('instances/instance-1/kill'),
    post('run', { scenario: 'flash-sale', protections: ['update'] }),
  ]);
  expect(statuses).toEqual([409, 503, 503]);
  expect([inspector.status, new URL(inspector.url).pathname]).toEqual([200, expect.stringMatching(/^\/locks/)]);
  await free(page);
});

it('keeps the keyboard focus through Run, Kill and Stop', async () => {
  await openScenario(page, 'Transfer');
  await demo.freeze();
  await runButtons(page).nth(2).press('Enter');
  expect(await focusOf(page)).toBe('Current run');
  await demo.unfreeze();
  await free(page);
  expect(await focusOf(page)).toBe('Run: both locks in one call');

  await startFrozenRun();
  await page.getByRole('button', { name: /^Kill/ }).first().press('Enter');
  await page.locator('li.killed').waitFor();
  expect(await focusOf(page)).toBe('Current run');
  await page.locator('#stop').press('Enter');
  await free(page);
  expect(await focusOf(page)).toBe('Run all');
});

it('opens a store that was chosen by keyboard only after Enter', async () => {
  const select = page.getByLabel('Lock store');
  await select.press('ArrowDown');
  await page.getByText('Press Enter to open it').waitFor();
  await elapse(300);
  expect(await demo.state()).toMatchObject({ store: 'sqlite', waiting: null });
  await select.press('Tab');
  expect(await select.inputValue()).toBe('sqlite');

  for (const [key, store] of [
    ['ArrowDown', 'redis'],
    ['ArrowUp', 'sqlite'],
  ] as const) {
    await select.press(key);
    await select.press('Enter');
    await page.getByText(`Opening ${store}`).waitFor();
    await free(page);
    expect(await focusOf(page)).toBe('Lock store');
  }
});

it('brings the instances into view when a run starts on a phone', async () => {
  await page.setViewportSize({ width: 375, height: 640 });
  await runButtons(page).last().click();
  await free(page);
  expect(await isInView(page.locator('#instances'))).toBe(true);
});

it('keeps the narration on the screen of a phone, however many instances were killed', async () => {
  await page.setViewportSize({ width: 375, height: 640 });
  const states = ['killed', 'killed', 'killed', 'killed', 'killed', 'running', 'running', 'running'];
  const events = [
    { ...(await demo.state()), instances: [] },
    { type: 'started', scenario: 'flash-sale', protection: 'lock' },
    ...states.map((state, pid) => ({ type: 'instance', name: `instance-${pid + 10}`, pid, state })),
    { type: 'requests', sent: 90, answered: 30, answeredBy: { 'instance-10': 10, 'instance-17': 20 } },
    { type: 'data', now: { 'in stock': 0, sold: 30 } },
    { type: 'lock', key: 'stock:item-01234567', holder: 'instance-10', fencingToken: '123456789', waiters: 2 },
  ];
  const body = `retry: 600000\n${events.map((event) => `data: ${JSON.stringify(event)}\n\n`).join('')}`;
  await page.route('**/events', (route) => route.fulfill({ contentType: 'text/event-stream', body }));
  await page.reload();
  await page.getByText('still holds the lock').waitFor();
  await page.evaluate("document.getElementById('instances').scrollIntoView()");
  expect(await isInView(page.locator('#steps'))).toBe(true);
});

it('takes a double click on any button as one click', async () => {
  /** Clicks again once the page has shown the effect of the first click. */
  const clickTwice = async (button: Locator, effect: Locator): Promise<void> => {
    await button.click();
    await effect.waitFor();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
  };
  await startShortRun();
  await free(page);
  const sent: string[] = [];
  page.on('request', (request) => request.method() === 'POST' && sent.push(request.url().split('/').at(-1)!));
  // On a phone, the next card moves under the pointer.
  await page.setViewportSize({ width: 375, height: 640 });
  const button = (name: string): Locator => page.getByRole('button', { name: new RegExp(`^${name}`) }).first();
  await clickTwice(button('Pause'), page.locator('li.paused'));
  await clickTwice(button('Resume'), page.locator('#instances:not(:has(.paused))'));
  await clickTwice(button('Kill'), page.locator('li.killed'));
  await page.setViewportSize({ width: 1100, height: 800 });
  // Another tab may repeat the kill.
  expect(await post(`instances/${await page.locator('li.killed strong').innerText()}/kill`)).toBe(201);
  await openScenario(page, 'Cluster cron');
  await page.locator('#all').dblclick();
  await page.locator('#stop').dblclick();
  await free(page);
  expect(sent).toEqual(['pause', 'resume', 'kill', 'run', 'stop']);
  expect(await problem().isVisible()).toBe(false);
});

it('shows no verdict for a run that was stopped, also after a reload', async () => {
  const verdict = page.locator('#rows tr:nth-child(3) td[data-label=faults]');
  await startShortRun();
  await free(page);
  expect(await verdict.innerText()).toBe('0 ✓');
  await demo.freeze();
  await startShortRun();
  await page.locator('tr.running').waitFor();
  await page.locator('#stop').click();
  await free(page);
  expect(await verdict.innerText()).toBe('');
  await page.reload();
  await free(page);
  expect(await verdict.innerText()).toBe('');
});

it('shows why the instances have not started, also to a tab that opens later', async () => {
  const failing = await DemoPage.start('0', { NODE_OPTIONS: '--import ./test/support/workers/failing-instances.mjs' });
  try {
    for (const _ of [1, 2]) {
      const tab = await browser.open(failing.url);
      expect(await tab.getByRole('alert').innerText()).toMatch(/exited during start-up: Error: the disk is full/);
      await tab.close();
    }
  } finally {
    await failing.stop();
  }
});

it('responds with 404 to unknown names', async () => {
  const paths = ['store', 'instances/instance-1/close', 'pitfalls/none'];
  expect(await Promise.all(paths.map((path) => post(path, { name: 'none' })))).toEqual([404, 404, 404]);
  expect((await fetch(`${demo.url}/code/none/none`)).status).toBe(404);
});

it('shows the "timed out" column only if a buyer timed out', async () => {
  const column = page.getByRole('columnheader', { name: 'timed out' });
  expect(await column.count()).toBe(0);
  const figures = { stock: 30, sold: 20, gaveUp: 17 };
  const results = [{ scenario: 'flash-sale', protection: 'lock', figures, faults: 0, problems: [] }];
  const body = `data: ${JSON.stringify({ ...(await demo.state()), results })}\n\n`;
  await page.route('**/events', (route) => route.fulfill({ contentType: 'text/event-stream', body }));
  await page.reload();
  await column.waitFor();
  expect(await page.locator('#rows tr').nth(2).innerText()).toMatch(/30\s+20\s+17\s+0 ✓/);
});

it('an open tab reconnects when the demo is restarted', async () => {
  await startFrozenRun();
  await demo.unfreeze();
  await demo.stop();
  await page.getByText('The demo is not responding').waitFor();
  expect(await page.locator('#rows').isVisible()).toBe(true);
  await openScenario(page, 'Cluster cron');
  expect(await problem().isVisible()).toBe(true);
  demo = await DemoPage.start(new URL(demo.url).port);
  await problem().waitFor({ state: 'hidden' });
  await free(page);
  await startShortRun();
  await page.locator('#rows .good').waitFor();
});
