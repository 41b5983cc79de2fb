// The page of the inspector: its files, its policy, its guard.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import { LockInspectorModule } from 'nestjs-distributed-lock/inspector';
import { memoryStore } from 'nestjs-distributed-lock/memory';

const guard = { canActivate: (context) => context.switchToHttp().getRequest().headers.operator === 'ann' };

class AppModule {}
Module({
  imports: [
    LockModule.forRoot({ store: memoryStore({ singleProcess: true }) }),
    LockInspectorModule.forRoot({ path: '/admin/locks', guard }),
  ],
})(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['error'], abortOnError: false });
app.setGlobalPrefix('api');
await app.listen(0, '127.0.0.1');
const lock = await app.get(LockService).acquire('order:1', { template: 'order:<id>' });
const url = `${await app.getUrl()}/api/admin/locks`;
const headers = { operator: 'ann', 'content-type': 'application/json' };

assert.equal((await fetch(url)).status, 403);
const page = await fetch(url, { headers });
assert.match(page.headers.get('content-security-policy'), /^default-src 'none'/);
for (const [, link] of (await page.text()).matchAll(/(?:src|href)="([^"]+)"/g)) {
  assert.equal((await fetch(new URL(link, url), { headers })).status, 200, link);
}
const { locks } = await (await fetch(`${url}/state`, { method: 'POST', headers, body: '{}' })).json();
assert.deepEqual(
  locks.rows.map(({ name }) => name),
  ['order:<id>'],
);
// Otherwise the shutdown would wait for it.
await lock.release();
await app.close();
