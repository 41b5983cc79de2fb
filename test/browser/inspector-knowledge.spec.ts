// The page says what it knows, and marks what it does not.
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, jest } from '@jest/globals';
import { ExpressAdapter } from '@nestjs/platform-express';
import type { Page } from 'playwright-core';
import { LockService, type Lock, type LockStore } from '../../lib/index.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { Gate } from '../support/time.js';
import { barriersOf, TestBrowser } from './browser.js';
import { InspectedApp } from './inspected-app.js';

jest.setTimeout(120_000);

const PHONE = { viewport: { width: 375, height: 740 } };
const LONG = { ttl: '10m' } as const;
const down = () => Promise.reject(new Error('no reply'));
const hang = () => new Promise<never>(() => undefined);

let browser: TestBrowser;
let inspected: InspectedApp;
let locks: LockService;
let store: LockStore;
let second: LockStore;
let page: Page;
/** A lock expires once it has been garbage-collected. */
const held: Lock[] = [];

beforeAll(async () => {
  browser = await TestBrowser.start();
});
beforeEach(() => {
  [store, second] = [memoryStore({ singleProcess: true }), memoryStore({ singleProcess: true })];
});
afterEach(async () => {
  await page.close();
  await inspected.stop();
  expect(browser.problems).toEqual([]);
});
afterAll(() => browser.stop());

async function start(showKeys = true): Promise<void> {
  inspected = await InspectedApp.start(new ExpressAdapter(), store, { showKeys }, { stores: { second } });
  locks = inspected.app.get(LockService);
}

async function open(options = {}): Promise<void> {
  page = await browser.open(inspected.url, options);
  await page.locator('#jobs li').first().waitFor();
}

const itemOf = (name: string) => page.locator('#leaders li, #jobs li', { hasText: name });
const textOf = async (name: string) =>
  (await itemOf(name).innerText())
    .replaceAll(/(\w+ \d+, \d+, )?\d\d:\d\d:\d\d [\w+:-]*\w/g, 'T')
    .replaceAll(/for \d.*/g, 'for D')
    .split('\n');
const runDurable = (key: string, options = {}) =>
  locks.runJob(key, { tick: new Date(), retries: 1, ...options }, () => undefined);

it('tells a stuck job, a failing job and an unknown outcome from a success', async () => {
  await start();
  const other = inspected.instance('shop-2');
  const [earlier, tick] = [new Date(Date.now() - 1_000), new Date()];
  const gate = new Gate();
  void other.runJob('stuck', { tick: earlier, withoutOverlapping: true }, () => gate.pass());
  await gate.reached;
  for (const each of [other, locks]) await each.runJob('stuck', { tick, withoutOverlapping: true }, hang);
  await expect(locks.runJob('failing', { tick }, () => Promise.reject(new Error('<b>no</b>')))).rejects.toThrow();
  await locks.runJob('healthy', { tick }, () => undefined);
  await open(PHONE);
  expect(await textOf('stuck')).toEqual([
    'stuck (default)',
    'last tick T: claimed by shop-2, outcome not known on shop-1',
    'a run on shop-2 has held the lock for D',
  ]);
  expect(await textOf('failing')).toEqual([
    'failing (default)',
    'last tick T: failed on shop-1',
    'last failure seen by shop-1: T',
    '<b>no</b>',
  ]);
  expect(await textOf('healthy')).toEqual(['healthy (default)', 'last tick T: succeeded on shop-1']);
  expect(await barriersOf(page)).toEqual([]);
  gate.open();
});

it('marks only the jobs and leaders of a store that is down, and names it', async () => {
  await start();
  for (const name of ['default', 'second']) {
    await runDurable(`job-of-${name}`, { store: name });
    const term = new Gate();
    locks.campaign(`feed-of-${name}`, { store: name }, () => term.pass()).catch(() => undefined);
    await term.reached;
  }
  await open();
  const failing = jest.spyOn(second, 'inspect').mockImplementation(down);
  const problem = 'The store "second" is not responding (no response).';
  for (const name of ['job-of-second', 'feed-of-second']) await itemOf(name).getByText(problem).waitFor();
  expect(await textOf('feed-of-second')).toEqual(['feed-of-second (second)', problem]);
  expect(await textOf('feed-of-default')).toEqual(['feed-of-default (default)', 'shop-1, for D']);
  expect(await textOf('job-of-default')).toContain('last success: tick T');
  expect(await page.locator('#side').getByText('not responding').count()).toBe(2);
  expect(await barriersOf(page)).toEqual([]);
  failing.mockRestore();
  await itemOf('job-of-second').getByText('last success').waitFor();
});

it('marks every panel as out of date while the application does not respond', async () => {
  await start();
  await runDurable('invoices');
  await open();
  const stale = page.locator('section.stale');
  await page.route('**/state', (route) => route.abort());
  await page.getByText('The application is not responding').waitFor();
  expect(await stale.count()).toBe(4);
  expect(await page.locator('#jobs button:enabled, #rows button:enabled').count()).toBe(0);
  for (const name of ['price-feed', 'invoices']) {
    const style = await itemOf(name).evaluate(
      (item) => item.ownerDocument.defaultView!.getComputedStyle(item).fontStyle,
    );
    expect(style).toBe('italic');
  }
  expect(await barriersOf(page)).toEqual([]);
  await page.unroute('**/state');
  await page.locator('#problem').waitFor({ state: 'hidden' });
  expect([await stale.count(), await page.locator('main button:disabled:visible').count()]).toEqual([0, 0]);
});

it.each([
  [false, 'order:bob ', 'order:bob ', '"order:bob "'],
  [false, 'order:bob', 'order:bob ', 'order:bob'],
  [true, 'order:bob ', 'order:bob ', '"order:bob "'],
  [true, 'a  b', '"a  b"', '"a \\u0020b"'],
])('with showKeys: %s, names the key %j that it has released as %j', async (showKeys, key, typed, shown) => {
  await start(showKeys);
  const lock = await locks.acquire(key, { ...LONG, store: 'second' });
  held.push(lock, await locks.acquire(key === typed ? key.trim() : typed, { ...LONG, store: 'second' }));
  await open();
  await page.getByLabel('Store').selectOption('second');
  await page
    .locator('#rows tr', { hasText: String(lock.fencingToken) })
    .getByRole('button')
    .click();
  expect(await page.getByRole('dialog').innerText()).toContain('Store "second", ');
  await page.keyboard.insertText(typed);
  await page.keyboard.press('Enter');
  const news = await page.locator('#news:not(:empty)').innerText();
  expect(news).toBe(`The lock was released.\nStore "second", key ${shown}`);
  expect((await locks.list({ store: 'second' })).map((each) => each.key)).toEqual([held.at(-1)!.key]);
});

it.each([true, false])('pauses no job but that of the row, with showKeys: %s', async (showKeys) => {
  await start(showKeys);
  for (const key of ['report ', 'report']) await runDurable(key);
  await open();
  await page.getByRole('button', { name: 'Pause job' }).first().click();
  const dialog = page.getByRole('dialog');
  expect(await dialog.innerText()).toContain(showKeys ? 'Store "default", key "report "' : 'Store "default", ');
  const confirm = () => dialog.getByRole('button', { name: 'Pause' }).click();
  if (!showKeys) {
    await dialog.getByRole('textbox').fill('report');
    await confirm();
    await dialog.getByText('Nothing was changed').waitFor();
    await dialog.getByRole('textbox').fill('report ');
  }
  await confirm();
  expect(await page.locator('#news:not(:empty)').innerText()).toBe(
    'The job is paused.\nStore "default", key "report "',
  );
  expect((await locks.listJobs()).map(({ key }) => key)).toEqual(['report ']);
});

it('marks a key that its store has cut, and releases it by its whole key', async () => {
  const list = store.list!.bind(store);
  store.list = async (request) => (await list(request)).map((each) => ({ ...each, key: each.key.slice(0, 1_000) }));
  await start();
  const key = `order:${'x'.repeat(1_494)}`;
  held.push(await locks.acquire(key, LONG));
  await open(PHONE);
  const row = page.locator('#rows tr', { hasText: 'order:x' });
  expect(await row.locator('.key').innerText()).toContain('(incomplete: the store lists only a part of this key)');
  await row.getByRole('button').click();
  await page.getByRole('dialog').getByLabel('Type the whole key').fill(key);
  expect(await barriersOf(page)).toEqual([]);
  await page.keyboard.press('Enter');
  await page.getByText('was released').waitFor();
  expect(await locks.inspect(key)).toBeUndefined();
});

it('lists the election of a campaign() on a standby', async () => {
  await start();
  held.push(await inspected.instance('shop-2').acquire('importer', LONG));
  locks.campaign('importer', hang).catch(() => undefined);
  await open();
  expect(await page.locator('#leaders').innerText()).toMatch(/importer \(default\)\s+shop-2/);
});

it('keeps the store and the search through a reload, outside the URL', async () => {
  await start();
  for (const key of ['order:jane', 'seat:1']) held.push(await locks.acquire(key, { ...LONG, store: 'second' }));
  await open();
  await page.getByLabel('Store').selectOption('second');
  await page.getByRole('searchbox').fill('order:j');
  await page.reload();
  await page.locator('#rows tr').first().waitFor();
  expect(await page.locator('#rows .key').allInnerTexts()).toEqual(['order:jane']);
  expect([await page.getByLabel('Store').inputValue(), await page.getByRole('searchbox').inputValue()]).toEqual([
    'second',
    'order:j',
  ]);
  expect(page.url()).toBe(inspected.url);

  // A deploy has removed the store.
  await page.evaluate("sessionStorage.setItem(location.pathname, JSON.stringify({ store: 'gone', prefix: 'price' }))");
  await page.reload();
  await page.locator('#rows tr', { hasText: 'price-feed' }).waitFor();
  expect(await page.getByLabel('Store').inputValue()).toBe('default');
});
