// The page during an incident, behind a proxy that adds a path prefix and can fail.
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { once } from 'node:events';
import { createServer, request as forward, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Page } from 'playwright-core';
import { LockService, type Lock, type LockStore } from '../../lib/index.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { elapse, Gate } from '../support/time.js';
import { barriersOf, focusOf, isInView, TestBrowser } from './browser.js';
import { InspectedApp } from './inspected-app.js';

jest.setTimeout(120_000);

const PHONE = { viewport: { width: 375, height: 740 } };
const PREFIX = '/ops/shop';
const down = () => Promise.reject(new Error('no reply'));

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
])('the inspector page on %s, behind a proxy', (_, adapter) => {
  let browser: TestBrowser;
  let inspected: InspectedApp;
  let locks: LockService;
  let store: LockStore;
  let second: LockStore;
  let proxy: Server;
  let page: Page;
  /** Responds in place of the application. */
  let interfere: ((response: ServerResponse) => void) | undefined;
  /** A lock expires once it has been garbage-collected. */
  const held: Lock[] = [];

  beforeAll(async () => {
    browser = await TestBrowser.start();
  });
  beforeEach(async () => {
    [store, second, interfere] = [memoryStore(), memoryStore(), undefined];
    inspected = await InspectedApp.start(adapter(), store, { showKeys: true }, { stores: { second } });
    locks = inspected.app.get(LockService);
    proxy = createServer((request, response) => {
      if (interfere || !request.url!.startsWith(PREFIX)) {
        if (interfere) interfere(response);
        else response.writeHead(404).end();
        return;
      }
      // Over plain HTTP, browsers send this header only to localhost.
      const { 'sec-fetch-site': _site, ...headers } = request.headers;
      const url = new URL(request.url!.slice(PREFIX.length), inspected.url);
      const sent = forward(url, { method: request.method, headers }, (reply) =>
        reply.pipe(response.writeHead(reply.statusCode!, reply.headers)),
      );
      request.pipe(sent.on('error', () => response.destroy()));
    }).listen(0, '127.0.0.1');
    await once(proxy, 'listening');
  });
  afterEach(async () => {
    await page.close();
    proxy.close().closeAllConnections();
    await inspected.stop();
    expect(browser.problems).toEqual([]);
  });
  afterAll(() => browser.stop());

  async function open(keys: readonly string[], options = {}, path = '/locks'): Promise<void> {
    for (const key of keys) held.push(await locks.acquire(key, { ttl: '5m' }));
    page = await browser.open(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}${PREFIX}${path}`, options);
    await rows().first().waitFor();
  }

  const rows = () => page.locator('#rows tr');
  const banner = () => page.locator('#problem');
  const many = Array.from({ length: 60 }, (_, index) => `order:${index}`);
  const respond = (status: number, headers = {}) => void (interfere = (each) => each.writeHead(status, headers).end());

  /** Opens the dialog of a row, and types its key as the page shows it. */
  async function confirm(key = 'order:1'): Promise<void> {
    await rows().filter({ hasText: key }).getByRole('button').press('Enter');
    await page.keyboard.insertText(key);
  }

  async function outcome(): Promise<string> {
    await page.getByRole('button', { name: 'Release', exact: true }).click();
    return page.locator('#dialog-problem:not(:empty), #news:not(:empty)').innerText();
  }

  it.each(['/locks', '/locks/'])('releases keys with spaces and newlines as they are shown at %s', async (path) => {
    const keys = new Map([
      ['order:7 ', '"order:7 "'],
      ['a  b', '"a \\u0020b"'],
      ['a\nb', '"a\\nb"'],
    ]);
    await open(['order:7', ...keys.keys()], {}, path);
    for (const [key, shown] of keys) {
      await confirm(shown);
      expect(await outcome()).toBe(`The lock was released.\nStore "default", key ${shown}`);
      expect(await locks.inspect(key)).toBeUndefined();
      await page.evaluate("document.getElementById('news').replaceChildren()");
    }
    expect(await locks.inspect('order:7')).toBeDefined();
  });

  it('does not evict a call that has acquired the key since the dialog was opened', async () => {
    await open(['order:1']);
    await confirm();
    expect(await page.getByRole('dialog').innerText()).toMatch(/may not notice until its next renewal/);
    await held.at(-1)!.release();
    const next = await locks.acquire('order:1');
    expect(await outcome()).toMatch(/^Nothing was released\..*new holder/);
    expect(next.held).toBe(true);
  });

  it('says what is known of a failed release', async () => {
    await open(['order:1']);
    await confirm();
    const uncertain = /The lock may or may not have been released/;
    for (const [fail, expected] of [
      [() => respond(403), /^Access was denied.*Nothing was released/],
      [() => respond(302, { location: '/sign-in' }), /^Access was denied.*Nothing was released/],
      [() => respond(502), uncertain],
      [() => respond(200), uncertain],
      [() => (interfere = (response) => response.destroy()), uncertain],
      [() => [(interfere = undefined), (store.forceRelease = down)], uncertain],
      [() => (store.inspect = down), /^Nothing was released\. The store is not responding/],
    ] as const) {
      fail();
      expect(await outcome()).toMatch(expected);
      expect(await focusOf(page)).not.toBe('BODY');
    }
  });

  it('reports the outcome of a release after its dialog was closed', async () => {
    await open(['order:1']);
    const gate = new Gate();
    store.forceRelease = () => gate.pass().then(down);
    await confirm();
    await page.keyboard.press('Enter');
    await gate.reached;
    await page.keyboard.press('Escape');
    gate.open();
    await page.locator('#news', { hasText: /may or may not.*Store "default", key order:1$/s }).waitFor();
  });

  it('confirms a release in view, also of a long key at the end of a list on a phone', async () => {
    const key = `order:${'x'.repeat(129)}`;
    await open([...many, key], PHONE);
    await confirm(key);
    expect(await barriersOf(page)).toEqual([]);
    await outcome();
    await rows()
      .nth(many.length + 1)
      .waitFor({ state: 'detached' });
    expect(await page.evaluate<number>('scrollY')).toBeGreaterThan(1_000);
    expect(await isInView(page.locator('#news'))).toBe(true);
    expect(await barriersOf(page)).toEqual([]);
  });

  it('shows no row of another store while the selected one is stalled or down', async () => {
    await open(['order:1']);
    const gate = new Gate();
    second.list = () => gate.pass().then(down);
    await page.getByLabel('Store').selectOption('second');
    await gate.reached;
    expect([await rows().count(), await page.locator('#sum').innerText()]).toEqual([0, '']);
    gate.open();
    await banner().waitFor();
    expect([await rows().count(), await page.locator('#empty').isVisible()]).toEqual([0, false]);
  });

  it('marks the rows of an outage as old, in view, and recovers', async () => {
    await open(many);
    await rows().last().getByRole('button').focus();
    const failing = jest.spyOn(store, 'list').mockImplementation(down);
    await banner().waitFor();
    expect(await banner().innerText()).toMatch(/^The store "default" is not responding.*Retrying\.$/);
    expect(await isInView(banner())).toBe(true);
    expect(await page.locator('#age').innerText()).toMatch(/as of \d+ s ago/);
    expect(await page.locator('#rows button:enabled').count()).toBe(0);
    expect(await focusOf(page)).toBe('Held locks');
    expect(await barriersOf(page)).toEqual([]);
    failing.mockRestore();
    await banner().waitFor({ state: 'hidden' });
    expect(await page.locator('#rows button:disabled').count()).toBe(0);
  });

  it('keeps refreshing after a response from another release', async () => {
    await open(['order:1']);
    const state = { stores: [], recent: [], leaders: [], jobs: [], locks: { rows: [{ id: 'a', holders: [] }] } };
    interfere = (response) => response.end(JSON.stringify(state));
    await banner().waitFor();
    expect([await banner().innerText(), await rows().count()]).toEqual([expect.stringMatching(/not understood/), 0]);
    interfere = undefined;
    await banner().waitFor({ state: 'hidden' });
  });

  it('while it is paused, shows the age of the rows and promises no retry', async () => {
    await open(['order:1']);
    respond(500);
    await banner().waitFor();
    expect(await banner().innerText()).toBe('The application or its proxy failed (status 500). Retrying.');
    await page.getByRole('button', { name: 'Pause' }).click();
    expect(await banner().innerText()).not.toContain('Retrying');
    interfere = undefined;
    const age = await page.locator('#age').innerText();
    await elapse(2_500);
    expect(await page.locator('#age').innerText()).toMatch(/^Paused\. Locks as of \d+ s ago/);
    expect(await page.locator('#age').innerText()).not.toBe(age);
    expect(await banner().isVisible()).toBe(true);
    await page.getByRole('button', { name: 'Pause' }).click();
    await banner().waitFor({ state: 'hidden' });
  });
});
