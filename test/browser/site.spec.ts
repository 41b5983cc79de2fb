import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import express from 'express';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { promisify } from 'node:util';
import { barriersOf, TestBrowser } from './browser.js';

jest.setTimeout(600_000);

const SITE = 'tools/site/.vitepress/dist';
let browser: TestBrowser;
let server: Server;
let url: string;

beforeAll(async () => {
  await promisify(execFile)(process.execPath, ['tools/site/docs.mjs'], { env: { ...process.env, NODE_OPTIONS: '' } });
  server = express().use(express.static(SITE)).listen(0);
  await once(server, 'listening');
  url = `http://localhost:${(server.address() as AddressInfo).port}`;
  browser = await TestBrowser.start();
});
afterAll(async () => {
  await browser.stop();
  server.close();
});

// One of each kind: with a diagram, with charts, in Chinese, of the API reference.
it.each(['index', 'concepts/which-lock', 'performance', 'zh/three-layers', 'api/terminus'])(
  '%s has no barriers',
  async (name) => {
    const page = await browser.open(`${url}/${name}.html`);
    expect(await barriersOf(page)).toEqual([]);
    expect(browser.problems).toEqual([]);
  },
);

it('can be read on a phone', async () => {
  const page = await browser.open(url, { viewport: { width: 375, height: 740 } });
  expect(await barriersOf(page)).toEqual([]);
});

it.each([
  ['/', 'fencing', 'Fencing tokens close the gap'],
  ['/zh/', '约束', '三层防护'],
])('finds pages by their words, from %s', async (place, word, heading) => {
  const page = await browser.open(url + place);
  await page.waitForLoadState('networkidle');
  await page.locator('#local-search button').click();
  await page.locator('#localsearch-input').fill(word);
  await page.locator('#localsearch-list a').first().waitFor();
  expect(await page.locator('#localsearch-list').innerText()).toContain(heading);
});
