// The page behind a round-robin balancer over two processes.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { once } from 'node:events';
import { createServer, request as forward } from 'node:http';
import type { AddressInfo } from 'node:net';
import { createLockService } from '../../lib/index.js';
import { sqliteStore } from '../../lib/stores/sql/sqlite/index.js';
import { useCleanUps } from '../support/clean-ups.js';
import { SqliteBackend } from '../support/stores/sqlite-backend.js';
import { WorkerProcess } from '../support/workers/worker-process.js';
import { focusOf, TestBrowser } from './browser.js';

jest.setTimeout(240_000);

const cleanUps = useCleanUps();
let browser: TestBrowser;

beforeAll(async () => {
  browser = await TestBrowser.start();
});
afterAll(() => browser.stop());

async function startBalancer(config: object): Promise<string> {
  const urls: string[] = [];
  for (const _ of [1, 2]) {
    const worker = await WorkerProcess.launch<{ url(): Promise<string> }>('test/browser/inspected.worker.ts', config);
    cleanUps.push(() => worker.kill());
    urls.push(await worker.remote.url());
  }
  let requests = 0;
  const balancer = createServer((request, response) => {
    const { method, headers } = request;
    const sent = forward(new URL(request.url!, urls[(requests += 1) % 2]), { method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode!, reply.headers)),
    );
    request.pipe(sent.on('error', () => response.destroy()));
  }).listen(0, '127.0.0.1');
  cleanUps.push(() => balancer.close().closeAllConnections());
  await once(balancer, 'listening');
  return `http://127.0.0.1:${(balancer.address() as AddressInfo).port}/locks`;
}

it.each([true, false])('keeps the rows, the focus and the selection, with showKeys: %s', async (showKeys) => {
  const backend = new SqliteBackend();
  cleanUps.push(() => backend.stop());
  const { filename } = backend;
  const start = async (instance: string) => {
    const store = sqliteStore({ filename, commandTimeout: '20s' });
    const locks = await createLockService({ store, instance, logger: false, shutdownTimeout: 0 });
    cleanUps.push(() => locks.close());
    return locks;
  };
  const locks = await start('worker');
  const first = await locks.acquire('seat:jane', { ttl: '10m' });
  const page = await browser.open(await startBalancer({ filename, showKeys }));
  cleanUps.push(() => page.close());
  const row = page.locator('#rows tr', { hasText: 'worker' });
  const awaitOtherInstance = async () => {
    const served = await page.locator('#instance:not(:empty)').innerText();
    await page.locator('#instance').filter({ hasNotText: served }).waitFor();
  };

  await row.getByRole('button').focus();
  const name = await row.locator('.key').innerText();
  await page.evaluate(`
    globalThis.shown = [...document.querySelectorAll('#rows tr, #leaders li, #jobs li')];
    getSelection().selectAllChildren(document.activeElement.closest('tr').cells[0]);
  `);
  const expectUnchanged = async () => {
    expect(await page.evaluate('shown.filter((row) => !row.isConnected).map((row) => row.textContent)')).toEqual([]);
    expect(await focusOf(page)).toBe(`Release ${name}, held by worker`);
    expect(await page.evaluate('String(getSelection())')).toBe(name);
  };
  await awaitOtherInstance();
  await expectUnchanged();
  expect(await page.locator('#leaders li').count()).toBe(2);
  expect((await page.content()).includes('jane')).toBe(showKeys);

  // The next holder of the key has the same row, at the end of the list.
  await page.getByRole('button', { name: 'Pause', exact: true }).dispatchEvent('click');
  await first.release();
  const next = await locks.acquire('seat:jane', { ttl: '10m' });
  await page.getByRole('button', { name: 'Pause', exact: true }).dispatchEvent('click');
  await page.locator('#rows tr:last-child', { hasText: String(next.fencingToken) }).waitFor();
  await awaitOtherInstance();
  await expectUnchanged();

  // A row that moves up keeps them too.
  const waiters = await Promise.all([1, 2, 3].map(() => start('waiter')));
  for (const each of waiters) each.acquire('seat:jane', { wait: Infinity }).catch(() => undefined);
  await page.getByRole('button', { name: 'Waiting' }).dispatchEvent('click');
  await page.locator('#rows tr:first-child', { hasText: 'worker' }).waitFor();
  await expectUnchanged();
  expect(browser.problems).toEqual([]);
});
