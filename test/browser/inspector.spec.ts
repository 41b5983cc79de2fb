import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { Page } from 'playwright-core';
import { LockService, OnOneInstance, type Lock } from '../../lib/index.js';
import { runKey } from '../../lib/jobs/durable/cursor.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { barriersOf, focusOf, TestBrowser } from './browser.js';
import { InspectedApp, Shop } from './inspected-app.js';

jest.setTimeout(120_000);

const PHONE = { viewport: { width: 375, height: 740 } };

class Billing {
  @Cron('* * * * * *')
  @OnOneInstance({ key: 'invoices', catchUp: '1h' })
  async invoice(): Promise<void> {}

  @Cron('* * * * * *')
  @OnOneInstance({ key: 'payouts', catchUp: '1h', retries: 1, retryDelay: '1h' })
  async payOut(): Promise<void> {
    throw new Error('the bank is down');
  }

  @Cron('* * * * * *')
  @OnOneInstance({ key: 'reminders', catchUp: '1h' })
  async remind(): Promise<void> {
    await new Promise(() => undefined);
  }
}

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
])('the inspector page on %s', (_, adapter) => {
  let browser: TestBrowser;
  let inspected: InspectedApp;
  let locks: LockService;
  /** A lock expires once it has been garbage-collected. */
  const held: Lock[] = [];

  beforeAll(async () => {
    browser = await TestBrowser.start();
  });
  afterEach(async () => {
    await inspected.stop();
    expect(browser.problems).toEqual([]);
  });
  afterAll(() => browser.stop());

  const start = async (showKeys = false) => {
    inspected = await InspectedApp.start(adapter(), memoryStore(), { showKeys });
    locks = inspected.app.get(LockService);
  };

  /** A busy shop of three instances. */
  async function work(): Promise<void> {
    const [second, third] = [inspected.instance('shop-2'), inspected.instance('shop-3')];
    const shop = inspected.app.get(Shop);
    await shop.exportAll();
    held.push(await second.acquire('settlement'));
    for (const id of [3107, 3111, 3112]) held.push(await third.acquire(`order:${id}`));
    for (const id of [3109, 3115]) held.push(await second.acquire(`order:${id}`));
    held.push(await locks.acquire('order:3116', { template: 'order:<orderId>' }));
    for (const each of [locks, second, third]) held.push(await each.acquire('catalogue', { mode: 'shared' }));
    for (const each of [second, third]) held.push(await each.acquire('report', { permits: 3 }));
    held.push(await second.acquire('account:7'));
    for (const each of [third, locks]) void each.acquire('account:7', { wait: Infinity }).catch(() => undefined);
    for (let i = 0; i < 6; i += 1) await shop.transfer(7, 9).catch(() => undefined);
    for (let i = 0; i < 40; i += 1) await shop.pay(i);
    for (let i = 0; i < 2; i += 1) await shop.pay(3107).catch(() => undefined);
  }

  const rowOf = (page: Page, text: string) => page.locator('#rows tr', { hasText: text });

  it('shows the held locks, and is accessible on desktop and phone', async () => {
    await start(true);
    await work();
    const page = await browser.open(inspected.url);
    await rowOf(page, 'account:7').waitFor();
    expect(await page.locator('#rows tr').count()).toBe((await locks.list()).length);
    expect(await rowOf(page, 'account:7').innerText()).toMatch(/shop-2\s.*\s2\+ calls\sexclusive/s);
    expect(await rowOf(page, 'report').innerText()).toMatch(/2 of 3 permits/);
    expect(await page.locator('#leaders').innerText()).toMatch(/price-feed\s+shop-1/);
    expect(await page.locator('#jobs').innerText()).toMatch(
      /settlement\s+no tick since shop-1 started\s+a run on shop-2 has held the lock/,
    );
    expect(await page.locator('#recent li').first().innerText()).toMatch(/account:<payer>\s+6 calls gave up/);
    expect(await barriersOf(page)).toEqual([]);
    const phone = await browser.open(inspected.url, PHONE);
    await rowOf(phone, 'account:7').waitFor();
    expect(await barriersOf(phone)).toEqual([]);
  });

  it('shows the last success and the backlog of durable jobs, on desktop and phone', async () => {
    const billing = { imports: [ScheduleModule.forRoot()], providers: [Billing] };
    inspected = await InspectedApp.start(adapter(), memoryStore({ singleProcess: true }), {}, billing);
    const linesOf = async (page: Page, job: string, text: RegExp) => {
      const lines = await page.locator('#jobs li', { hasText: job }).filter({ hasText: text }).innerText();
      return lines
        .replace(/\s+Pause job$/, '')
        .replaceAll(/(\w+ \d+, \d+, )?\d\d:\d\d:\d\d [\w+:-]*\w/g, 'T')
        .replace(/\d+ ticks/, 'N ticks')
        .replace(/for \d.*/, 'for D')
        .split('\n');
    };
    for (const options of [undefined, PHONE]) {
      const page = await browser.open(inspected.url, options);
      expect(await linesOf(page, 'invoices', /^invoiceslast success(?!.*(runs now|a run on)).*no backlog/s)).toEqual([
        'invoices',
        'last success: tick T',
        'no backlog',
        'next tick T',
      ]);
      const waiting = ['no success yet', 'backlog of N ticks, since T', 'next tick T'];
      expect(await linesOf(page, 'payouts', /\d ticks/)).toEqual([
        'payouts',
        'tick T, attempt 1 on shop-1: failed, to be retried',
        ...waiting,
        'last failure seen by shop-1: T',
      ]);
      expect(await linesOf(page, 'reminders', /\d ticks/)).toEqual([
        'reminders',
        'tick T, attempt 1 on shop-1: in progress',
        ...waiting,
        'runs now on shop-1, for D',
      ]);
      expect(await barriersOf(page)).toEqual([]);
    }
    const page = await browser.open(inspected.url);
    await inspected.app.get(LockService).forceRelease(runKey('reminders'));
    // The method goes on without its lock.
    expect(await linesOf(page, 'reminders', /interrupted/)).toContain('runs now on shop-1, for D');
  });

  it.each([true, false])(
    'pauses, resumes and reruns the job of another instance, with showKeys: %s',
    async (showKeys) => {
      await start(showKeys);
      const [key, worker, attempts] = ['report:jane.doe', inspected.instance('shop-2'), [] as number[]];
      const body = () =>
        attempts.push(worker.currentTick()!.attempt) < 3 && Promise.reject(new Error('<b>token s3cret</b>'));
      await expect(worker.runJob(key, { tick: new Date(), retries: 1, retryDelay: 0 }, body)).rejects.toThrow('s3cret');
      const page = await browser.open(inspected.url, PHONE);
      const row = page.locator('#jobs li', { hasText: 'failed after 2 attempts on shop-2' });
      const text = await row.innerText();
      expect([text.includes(key), text.includes('<b>token s3cret</b>')]).toEqual([showKeys, showKeys]);
      const act = async (action: string, news: string) => {
        await page.locator('#jobs').getByRole('button', { name: action }).click();
        if (!showKeys) await page.getByRole('dialog').getByRole('textbox').fill(key);
        expect(await barriersOf(page)).toEqual([]);
        await page.getByRole('dialog').getByRole('button', { name: action }).click();
        await page.getByText(`The job ${news}. Store "default", key ${key}`).waitFor();
      };
      await act('Pause', 'is paused');
      await act('Rerun', 'will run the tick again');
      await row.getByText('rerun requested').waitFor();
      expect(await barriersOf(page)).toEqual([]);
      await act('Resume', 'was resumed');
      await row.waitFor({ state: 'detached' });
      expect(attempts).toEqual([1, 2, 3]);
    },
  );

  it('counts waiting calls, and shows no zero for what it cannot see', async () => {
    await start(true);
    const holder = inspected.instance('shop-2');
    held.push(await holder.acquire('account:7'), await holder.acquire('order:1'));
    for (const each of [inspected.instance('shop-3'), locks, locks, locks])
      void each.acquire('account:7', { wait: Infinity }).catch(() => undefined);
    void holder.acquire('order:1', { wait: Infinity }).catch(() => undefined);
    for (const options of [undefined, PHONE]) {
      const page = await browser.open(inspected.url, options);
      const waiting = (key: string) => rowOf(page, key).locator('[data-label=Waiting]').innerText();
      expect([await waiting('account:7'), await waiting('order:1')]).toEqual(['4+ calls', 'unknown']);
      await page.getByText('3 locks, at least 4 calls waiting').waitFor();
      expect(await barriersOf(page)).toEqual([]);
      await page.getByRole('searchbox').fill('order:');
      await page.getByText('1 lock, waiting calls unknown').waitFor();
    }
  });

  it('releases a lock by the keyboard alone, once its key is typed', async () => {
    await start();
    const lock = await locks.acquire('order:jane.doe');
    const page = await browser.open(inspected.url);
    const button = rowOf(page, 'order:<orderId>').getByRole('button');
    await button.focus();
    await page.keyboard.press('Enter');
    await page.keyboard.type('order:john.doe');
    expect(await barriersOf(page)).toEqual([]);
    await page.keyboard.press('Enter');
    await page.getByText('Nobody holds a lock with this key').waitFor();
    expect(await page.content()).not.toContain('jane');
    await page.keyboard.press('ControlOrMeta+a');
    await page.keyboard.type('order:jane.doe');
    await page.keyboard.press('Enter');
    await page.getByText('was released').waitFor();
    await rowOf(page, 'order:<orderId>').waitFor({ state: 'detached' });
    expect(await locks.inspect('order:jane.doe')).toBeUndefined();
    expect(await focusOf(page)).toBe('Held locks');
    await lock.release();
  });

  it('names every holder before it releases permits', async () => {
    await start();
    for (const name of ['shop-2', 'shop-3'])
      held.push(await inspected.instance(name).acquire('report', { permits: 3 }));
    const page = await browser.open(inspected.url);
    await rowOf(page, '2 of 3 permits').getByRole('button').click();
    expect(await page.getByRole('dialog').innerText()).toMatch(/shop-2, shop-3.*All 2 holders lose the lock/s);
    await page.keyboard.type('report');
    await page.keyboard.press('Enter');
    await page.getByText('The lock was released. Store "default", key report').waitFor();
    expect(await locks.inspect('report')).toBeUndefined();
  });

  it('pages and filters 10,000 locks', async () => {
    await start(true);
    await Promise.all(Array.from({ length: 10_000 }, (_, i) => locks.acquire(`order:${i}`, { ttl: '5min' })));
    const page = await browser.open(inspected.url);
    await page.getByText('1 to 100 of 10,000').waitFor();
    expect(await page.locator('#rows tr').count()).toBe(100);
    await page.getByRole('button', { name: 'Next' }).click();
    await page.getByText('101 to 200 of 10,000').waitFor();
    await page.getByRole('button', { name: 'Previous' }).press('Enter');
    await page.getByText(/^1 to 100 of 10,000/).waitFor();
    expect(await focusOf(page)).toBe('Next');
    await page.getByRole('searchbox').fill('order:777');
    await page.getByText('11 locks, 0 calls waiting').waitFor();
    expect(await barriersOf(page)).toEqual([]);
  });
});
