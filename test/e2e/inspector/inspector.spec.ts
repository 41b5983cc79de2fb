import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Get,
  Injectable,
  Module,
  type CallHandler,
  type CanActivate,
  type DynamicModule,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { FastifyAdapter, type NestFastifyApplication } from '@nestjs/platform-fastify';
import { Interval } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { map, type Observable } from 'rxjs';
import type { ListedKey } from '../../../lib/core/contract/index.js';
import { CLAIM_PREFIX } from '../../../lib/core/keys/index.js';
import {
  DistributedLock,
  LeaderElection,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
  type Lock,
  type LockStore,
} from '../../../lib/index.js';
import { LockInspectorModule } from '../../../lib/inspector/index.js';
import { acquisitionOf, type InspectorState, type LocksPage } from '../../../lib/inspector/inspector-state.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import { http1Platforms } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';
import { take } from '../../support/stores/requests.js';
import { elapse } from '../../support/time.js';

/** A value that makes a key private. */
const SECRET = 'jane.doe';
const KEY = `order:${SECRET}`;

@Injectable()
class OperatorGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<{ headers: Record<string, string>; user?: unknown }>();
    request.user = { id: 7, username: request.headers['x-operator'] };
    return request.headers['x-operator'] !== undefined;
  }
}

/** Wraps every response, as many applications do. */
@Injectable()
class Wrap implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(map((data: unknown) => ({ data })));
  }
}

@Injectable()
@LeaderElection('price-feed')
class Shop {
  onLeadershipAcquired(_lock: Lock): void {}

  @DistributedLock('order:<id>', { wait: 0 })
  async pay(id: string): Promise<string> {
    return id;
  }

  @Interval(3_600_000)
  @OnOneInstance('nightly-export')
  async exportAll(): Promise<void> {}

  @WithoutOverlapping('import')
  async importAll(): Promise<void> {}
}

slowAfterFirst(describe, http1Platforms)('the inspector on %s', (platform, { adapter }) => {
  let app: INestApplication;
  let locks: LockService;
  let origin: string;
  let log: string[];
  let store: LockStore;

  beforeEach(() => {
    log = [];
    store = memoryStore({ singleProcess: true });
  });

  afterEach(async () => {
    app.getHttpServer().closeAllConnections();
    await app.close();
  });

  async function start(inspector: DynamicModule, prefix?: string, bodyParser = true): Promise<void> {
    const write = (line: unknown) => void log.push(String(line));
    const logger = { log: write, warn: write, error: write };
    const module = await Test.createTestingModule({
      imports: [
        LockModule.forRoot({
          stores: { default: store, second: memoryStore({ singleProcess: true }) },
          instance: 'shop-1',
          shutdownTimeout: 0,
        }),
        inspector,
      ],
      providers: [Shop],
    })
      .setLogger(logger)
      .compile();
    app = module.createNestApplication(adapter(), { logger, bodyParser });
    app.useGlobalInterceptors(new Wrap());
    if (prefix !== undefined) app.setGlobalPrefix(prefix);
    await app.listen(0, '127.0.0.1');
    origin = `http://127.0.0.1:${(app.getHttpServer().address() as AddressInfo).port}`;
    locks = app.get(LockService);
  }

  const guarded = { path: '/admin/locks', guard: OperatorGuard };
  const operator = { 'x-operator': 'ann' };
  const page = (path = '/admin/locks', headers = {}) => fetch(origin + path, { headers: { ...operator, ...headers } });

  const post = (path: string, body: object, headers: Record<string, string> = {}) =>
    fetch(`${origin}/admin/locks/${path}`, {
      method: 'POST',
      headers: { ...operator, 'content-type': 'application/json', ...headers },
      body: JSON.stringify(body),
    });

  const state = async (body = {}) =>
    (await (await post('state', body)).json()) as InspectorState & { locks: LocksPage };

  /** Resolves once this instance leads. It leads until shutdown. */
  const lead = (key: string) =>
    new Promise<void>((resolve, reject) => {
      locks
        .campaign(key, async ({ signal }) => {
          resolve();
          await once(signal, 'abort');
        })
        .catch(reject);
    });

  it('serves a page without external resources, also behind a global prefix', async () => {
    await start(LockInspectorModule.forRoot(guarded), 'api');
    const response = await page('/api/admin/locks?x=1');
    expect(response.status).toBe(200);
    expect(response.headers.get('content-type')).toMatch(/^text\/html/);
    expect(response.headers.get('content-security-policy')).toMatch(
      /^default-src 'none'; script-src 'self'; style-src 'self';/,
    );
    expect(response.headers.get('content-security-policy')).not.toMatch(/unsafe|http/);
    const html = await response.text();
    expect(html).not.toMatch(/ style=| on\w+=|<script>|<style/);
    const links = [...html.matchAll(/(?:src|href)="([^"]+)"/g)].map(([, link]) => new URL(link!, response.url).href);
    expect(links).toHaveLength(5);
    for (const link of links) {
      const file = await fetch(link, { headers: operator });
      expect([file.status, file.headers.get('x-content-type-options')]).toEqual([200, 'nosniff']);
      expect(file.headers.get('content-type')).toMatch(/^(text\/(css|javascript); charset=utf-8|image\/svg\+xml)/);
    }
    expect((await page('/api/admin/locks/none.js')).status).toBe(404);
    expect((await page('/api/admin/locks/constructor')).status).toBe(404);
  });

  it('serves the page with a trailing slash, behind its guard', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const response = await page('/admin/locks/?x=1');
    expect(response.status).toBe(200);
    expect(await response.text()).toContain('src="inspector.js"');
    expect((await fetch(`${origin}/admin/locks/`)).status).toBe(403);
  });

  it('admits only requests that the guard allows', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    for (const path of ['', '/inspector.js']) expect((await fetch(`${origin}/admin/locks${path}`)).status).toBe(403);
    for (const path of ['state', 'release']) {
      expect((await fetch(`${origin}/admin/locks/${path}`, { method: 'POST' })).status).toBe(403);
    }
  });

  it('admits only requests that every guard of a list allows', async () => {
    const overVpn: CanActivate = {
      canActivate: (context) => 'x-vpn' in context.getArgByIndex<IncomingMessage>(0).headers,
    };
    await start(LockInspectorModule.forRoot({ ...guarded, guard: [OperatorGuard, overVpn] }));
    const vpn = { 'x-vpn': 'yes' };
    const statuses = [];
    for (const headers of [operator, vpn, { ...operator, ...vpn }])
      statuses.push((await fetch(`${origin}/admin/locks`, { headers })).status);
    expect(statuses).toEqual([403, 403, 200]);
  });

  it('leaves access to a global guard or a proxy if its own guard admits everyone', async () => {
    await start(LockInspectorModule.forRoot({ guard: { canActivate: () => true } }));
    expect((await fetch(`${origin}/locks`)).status).toBe(200);
  });

  it('lets no response be framed or cached', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    for (const { headers } of [await page(), await post('state', {})]) {
      expect(headers.get('content-security-policy')).toContain("frame-ancestors 'none'");
      expect(headers.get('cache-control')).toBe('no-store');
    }
  });

  it('shows holders, leaders and jobs without revealing keys', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const tick = new Date();
    for (const key of ['nightly-export', `report:${SECRET}`]) await locks.runJob(key, { tick }, () => undefined);
    await using _other = await locks.acquire(`unknown-${SECRET}`);
    await using _order = await locks.acquire(KEY);
    await expect(app.get(Shop).pay(SECRET)).rejects.toMatchObject({ key: expect.stringContaining('order') });
    // A job that another instance runs does not count as contention.
    await using _job = await locks.acquire('import');
    await app.get(Shop).importAll();
    const response = await post('state', {});
    const text = await response.text();
    expect(text).not.toContain(SECRET);
    const shown = JSON.parse(text);
    expect([shown.instance, shown.locks.total]).toEqual(['shop-1', 4]);
    const row = shown.locks.rows.find(({ name }: { name: string }) => name === 'order:<id>');
    expect(row).toMatchObject({ shows: 'template', holder: 'shop-1', mode: 'exclusive', limit: 1 });
    expect([row.age, row.remaining]).toEqual([expect.any(Number), expect.any(Number)]);
    expect(row.token).toMatch(/^\d+$/);
    expect(shown.locks.rows.filter(({ shows }: { shows: string }) => shows === 'hash')).toHaveLength(1);
    const here = expect.objectContaining({ holder: 'shop-1' });
    expect(shown.leaders).toEqual([{ name: 'price-feed', store: 'default', holder: here }]);
    const lastTick = { time: tick.getTime(), instance: 'shop-1', outcome: 'succeeded' };
    const idle = { store: 'default', nextTick: null, lastFailure: null, ownRuns: null };
    expect(shown.jobs).toEqual([
      { name: 'nightly-export', lastTick, ...idle },
      { name: 'import', lastTick: null, ...idle, running: here },
      { name: expect.stringMatching(/^hidden /), lastTick, ...idle },
    ]);
    const contended = shown.recent.filter(({ contended }: { contended: number }) => contended > 0);
    expect(contended).toMatchObject([{ template: 'order:<id>', acquired: 0, contended: 1, lost: 0 }]);
  });

  it('shows keys when configured to, and searches them by prefix with paging', async () => {
    await start(LockInspectorModule.forRoot({ ...guarded, showKeys: true }));
    await Promise.all(Array.from({ length: 250 }, (_, i) => locks.acquire(`order:${i}`)));
    await using _seat = await locks.acquire('seat:1', { mode: 'shared' });
    expect((await state({ prefix: 'seat' })).locks.rows).toMatchObject([
      { name: 'seat:1', mode: 'shared', limit: null },
    ]);
    const last = (await state({ prefix: 'order:', page: 2, order: 'waiters' })).locks;
    expect([last.rows.length, last.page, last.pages, last.total]).toEqual([50, 2, 3, 250]);
    expect((await state({ prefix: 'order:', page: 9 })).locks.page).toBe(2);
    for (const wrong of [{ order: 'name' }, { page: -1 }, { store: 'other' }, { prefix: 7 }, { limit: 5 }]) {
      expect((await post('state', wrong)).status).toBe(400);
    }
  });

  it('releases a lock whose key was typed, and logs who did it', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const lock = await locks.acquire(KEY);
    await using _other = await locks.acquire('order:other');
    const { rows } = (await state()).locks;
    const { acquisitions } = rows.find((row) => row.token === String(lock.fencingToken))!;
    const release = async (key: string, headers: Record<string, string> = { origin }) =>
      (await post('release', { store: 'default', key, acquisitions }, headers)).status;
    expect(await release('order:nobody')).toBe(404);
    expect(await release('order:<id>')).toBe(404);
    expect(await release('order:other')).toBe(409);
    expect(await release('')).toBe(400);
    for (const headers of [{}, { origin: 'https://evil.example' }, { origin, 'sec-fetch-site': 'same-site' }]) {
      expect(await release(KEY, headers as Record<string, string>)).toBe(403);
    }
    expect(await locks.inspect(KEY)).toBeDefined();
    expect(log.join()).not.toContain(SECRET);
    expect(await release(KEY)).toBe(200);
    expect(await locks.inspect(KEY)).toBeUndefined();
    expect(log).toContainEqual(
      expect.stringMatching(
        /^"ann" from .*127\.0\.0\.1 releases "order:jane\.doe" \(store "default", holder shop-1, token \d+\) at 20/,
      ),
    );
  });

  it('accepts a release only from its own origin, and only as JSON', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    await locks.acquire(KEY);
    const { acquisitions } = (await state({ prefix: KEY })).locks.rows[0]!;
    const release = async (headers: Record<string, string>) =>
      (await post('release', { store: 'default', key: KEY, acquisitions }, headers)).status;
    for (const other of ['null', 'http://127.0.0.1:1', origin.replace('//', '//evil.example/')])
      expect(await release({ origin: other })).toBe(403);
    for (const site of ['cross-site', 'none']) expect(await release({ origin, 'sec-fetch-site': site })).toBe(403);
    // A page can send this type to any origin without a preflight request.
    expect(await release({ origin, 'content-type': 'text/plain; type="application/json"' })).toBe(400);
    expect(await release({ 'sec-fetch-site': 'same-origin' })).toBe(200);
  });

  /** Selects the row of a key, and returns the function that confirms its release. */
  async function select(key: string) {
    const { acquisitions } = (await state({ prefix: key })).locks.rows[0]!;
    return async (changes = {}) => {
      const response = await post('release', { store: 'default', key, acquisitions, ...changes }, { origin });
      return [response.status, ((await response.json()) as { outcome: string }).outcome];
    };
  }

  it('says what is known of a release that has failed, and logs one that was sent', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    await locks.acquire(KEY);
    const release = await select(KEY);
    const down = () => Promise.reject(new Error('no reply'));
    const forceRelease = store.forceRelease.bind(store);

    jest.spyOn(store, 'inspect').mockImplementationOnce(down);
    expect(await release()).toEqual([503, 'unsent']);
    expect(log.join()).not.toContain('releases');

    store.forceRelease = down;
    expect(await release()).toEqual([504, 'unknown']);
    expect(log).toContainEqual(expect.stringContaining(`releases "${KEY}"`));

    store.forceRelease = (...args) => forceRelease(...args).then(down);
    expect(await release()).toEqual([200, 'ended']);
  });

  it('does not release the same key and owner in another store', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const second = locks.runtime.backend({ store: 'second' }, 'test').store;
    for (const each of [store, second]) await take(each, KEY, { owner: 'a'.repeat(32) });
    expect(await (await select(KEY))({ store: 'second' })).toEqual([409, 'other']);
  });

  it('neither finds nor releases the claim of a job', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    await locks.runJob('report', { tick: new Date() }, () => undefined);
    const [{ key, owner }] = (await store.list!({ prefix: CLAIM_PREFIX, limit: 1 })) as [ListedKey];
    expect((await state({ prefix: key })).locks.total).toBe(0);
    const acquisitions = [acquisitionOf('default', key, owner!)];
    expect((await post('release', { store: 'default', key, acquisitions }, { origin })).status).toBe(404);
  });

  it('releases a key that the store lists only in part', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const key = `order:${'x'.repeat(2_000)}`;
    await locks.acquire(key);
    store.list = async () => [{ ...(await store.inspect(key)), key: key.slice(0, 1_000) }];
    expect(await (await select('order:<id>'))({ key })).toEqual([200, 'released']);
  });

  it.each([
    ['order:7 ', 'order:7 '],
    ['order:7', ' order:7 '],
    ['order:a\nb', '"order:a\\nb"'],
    ['order:a\nb', 'order:a\\u000ab'],
    ['order:a\\nb', 'order:a\\nb'],
    ['order:7', '{lock::order:7}'],
  ])('releases the hidden key %j, typed as %j', async (key, typed) => {
    await start(LockInspectorModule.forRoot(guarded));
    for (const each of new Set(['order:7', 'order:7 ', 'order:a\nb', key])) await locks.acquire(each);
    expect(await (await select(key))({ key: typed })).toEqual([200, 'released']);
    expect(await locks.inspect(key)).toBeUndefined();
    expect(log.filter((line) => line.includes('releases'))).toHaveLength(1);
  });

  it('counts waiting calls, says when there may be more, and sorts by them', async () => {
    await start(LockInspectorModule.forRoot({ ...guarded, showKeys: true }));
    const [holder, other] = [fakeLockService({ store }), fakeLockService({ store })];
    const wait = (key: string, ...callers: LockService[]) => {
      for (const each of callers) void each.acquire(key, { wait: Infinity }).catch(() => undefined);
    };
    const held = [await locks.acquire('k:none'), await locks.acquire('k:here')];
    for (const key of ['k:unseen', 'k:elsewhere', 'k:both']) held.push(await holder.acquire(key));
    wait('k:here', locks, locks);
    wait('k:unseen', holder, holder, holder);
    wait('k:elsewhere', other, other, other);
    wait('k:both', other, locks, locks, locks);
    const { rows, waiting } = (await state({ prefix: 'k:', order: 'waiters' })).locks;
    expect(rows.map((row) => [row.name, row.waiting.calls, row.waiting.isExact])).toEqual([
      ['k:both', 4, false],
      ['k:here', 2, true],
      ['k:elsewhere', 1, false],
      ['k:unseen', 0, false],
      ['k:none', 0, true],
    ]);
    expect(waiting).toEqual({ calls: 7, isExact: false });
    expect(held.filter((lock) => !lock.held)).toEqual([]);
  });

  it('gives the age of a cached listing, and does not cache a timeout for longer than a second', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    store.list = () => elapse(400).then(() => []);
    await state();
    expect((await state()).age).toBeGreaterThanOrEqual(390);
    store.list = () => elapse(400).then(() => Promise.reject(new Error('timed out')));
    expect((await state({ prefix: 'order:' })).locks).toEqual({ unavailable: 'no response' });
    store.list = async () => [];
    await elapse(1_050);
    expect((await state({ prefix: 'order:' })).locks.total).toBe(0);
  });

  it('shows and releases the locks of the chosen store only', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    await locks.acquire(KEY);
    await locks.acquire(KEY, { store: 'second', permits: 2 });
    expect((await state({ prefix: KEY })).locks.rows).toMatchObject([{ mode: 'exclusive' }]);
    const { rows } = (await state({ store: 'second', prefix: KEY })).locks;
    expect(rows).toMatchObject([{ mode: 'permits' }]);
    await post('release', { store: 'second', key: KEY, acquisitions: rows[0]!.acquisitions }, { origin });
    expect(await locks.inspect(KEY)).toBeDefined();
    expect(await locks.inspect(KEY, { store: 'second' })).toBeUndefined();
  });

  it('finds a hidden key by its template or in full, but not by a prefix', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    await using _order = await locks.acquire(KEY);
    await using _other = await locks.acquire('ordinary');
    for (const prefix of ['ord', 'order:', 'order:<i', 'order:<id>', KEY]) {
      expect((await state({ prefix })).locks.rows).toMatchObject([{ name: 'order:<id>' }]);
    }
    const { locks: miss } = await state({ prefix: 'order:x' });
    for (const prefix of ['order:j', 'order:j<id>', 'ordi']) expect((await state({ prefix })).locks).toEqual(miss);
  });

  it.each([false, true])('understands a wildcard and a name from Redis with showKeys: %s', async (showKeys) => {
    await start(LockInspectorModule.forRoot({ ...guarded, showKeys }));
    await using _order = await locks.acquire(KEY);
    await using _starred = await locks.acquire('search:a*');
    const total = async (prefix: string) => (await state({ prefix })).locks.total;
    for (const prefix of ['order:*', 'order:%', 'order:.*', `{lock::${KEY}}`, '{lock::order:*', 'search:a*'])
      expect([prefix, await total(prefix)]).toEqual([prefix, 1]);
    expect(await total('*')).toBe(await total(''));
    expect(await total('order:j*')).toBe(showKeys ? 1 : 0);
  });

  it("does not reveal the store's order of hidden keys", async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const listed = ['a', 'b', 'c'].map((id) => ({ key: `order:${id}`, owner: id, label: id }));
    store.list = async () => listed;
    const { rows } = (await state()).locks;
    listed.reverse();
    expect(rows).toHaveLength(3);
    expect((await state({ prefix: 'order:' })).locks.rows).toEqual(rows);
  });

  it.each([false, true])('treats the key of a campaign like any other with showKeys: %s', async (keys) => {
    await start(LockInspectorModule.forRoot({ ...guarded, showKeys: keys }));
    await lead(`tenant:${SECRET}`);
    await lead(`tenant:<${SECRET}@example.com>`);
    const shown = await state();
    expect(shown.leaders).toHaveLength(3);
    for (const part of [shown.locks, shown.leaders, shown.recent])
      expect(JSON.stringify(part).includes(SECRET)).toBe(keys);
    expect((await state({ prefix: 'tenant:j' })).locks.total).toBe(keys ? 1 : 0);
  });

  it('reports omitted elections, and omits no counted template', async () => {
    await start(LockInspectorModule.forRoot({ ...guarded, showKeys: true }));
    expect((await state()).moreLeaders).toBe(false);
    await Promise.all(Array.from({ length: 110 }, (_, i) => lead(`tenant:${i}`)));
    const { moreLeaders, recent } = await state();
    expect(moreLeaders).toBe(true);
    expect(recent.filter(({ template }) => template?.startsWith('tenant:'))).toHaveLength(110);
  });

  it('evicts the holders of permits that the request names, and logs them on one line', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const join = (instance: string) => fakeLockService({ store, instance }).acquire(KEY, { permits: 4 });
    const [gone] = [await join('gone'), await join('a'), await join('a'), await join('b\nforged')];
    const release = await select(KEY);
    await gone.release();
    const newcomer = await join('new');
    expect(await release()).toEqual([200, 'partly']);
    expect(log).toContainEqual(
      expect.stringMatching(/"default", holder a, .*holder a, .*holder b\\u000aforged, token \d+\)/),
    );
    expect(await release()).toEqual([409, 'other']);
    expect(await newcomer.release()).toBe(true);
  });

  it('releases nothing if the store does not tell one holder from the next', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    store.inspect = async () => ({ label: 'a' });
    expect((await state({ prefix: KEY })).locks.rows).toMatchObject([{ acquisitions: null }]);
    expect((await post('release', { store: 'default', key: KEY, acquisitions: [] }, { origin })).status).toBe(409);
  });

  it('copies nothing of the request path into the page', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    // fetch() would drop the fragment.
    const options = { path: '/admin/locks#"><b>$&', headers: operator };
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      get(origin, options, resolve).on('error', reject),
    );
    const body = await readText(response);
    // That adapter refuses a fragment before it selects a route.
    if (platform === 'platform-node') expect(response.statusCode).toBe(400);
    else expect(body).toBe(await (await page()).text());
  });

  it('works with bodyParser: false', async () => {
    await start(LockInspectorModule.forRoot(guarded), undefined, false);
    await locks.acquire(KEY);
    const { acquisitions } = (await state({ prefix: KEY })).locks.rows[0]!;
    expect((await post('release', { store: 'default', key: KEY, acquisitions }, { origin })).status).toBe(200);
    expect((await post('state', {}, { 'content-type': 'text/plain' })).status).toBe(400);
  });

  // Fastify always has a parser, with a limit of its own.
  if (platform !== 'Fastify') {
    it('limits the size of a body with bodyParser: false', async () => {
      await start(LockInspectorModule.forRoot(guarded), undefined, false);
      expect((await post('state', { prefix: 'x'.repeat(200_000) })).status).toBe(400);
    });
  }

  it('reports a store that does not respond, without the message of its error', async () => {
    await start(LockInspectorModule.forRoot(guarded));
    const down = async () => Promise.reject(Object.assign(new Error(SECRET), { code: 'ECONNREFUSED' }));
    store.list = down;
    expect((await state({ prefix: 'order:' })).locks).toEqual({ unavailable: 'ECONNREFUSED' });
    store.list = () => Promise.reject(new Error(SECRET));
    expect((await state({ prefix: 'order' })).locks).toEqual({ unavailable: 'no response' });
  });
});

it('hashes hidden keys with a random secret even before it has read a shared one, so that guesses cannot be hashed elsewhere', async () => {
  const hashes = new Set<string>();
  for (const _ of [1, 2]) {
    await jest.isolateModulesAsync(async () => {
      const { HiddenKeys } = await import('../../../lib/inspector/hidden-keys.js');
      hashes.add(new HiddenKeys(fakeLockService(), { showKeys: false }).nameOf('default', KEY));
    });
  }
  expect(hashes.size).toBe(2);
});

describe('LockInspectorModule', () => {
  const start = async (inspector: () => DynamicModule) => {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot({ store: memoryStore({ singleProcess: true }) }), inspector()],
    })
      .setLogger({ log: () => undefined, warn: () => undefined, error: () => undefined })
      .compile();
    await module.close();
  };

  afterEach(() => void jest.restoreAllMocks());

  it.each(['production', 'staging', 'development', 'test', ''])(
    'does not start without a guard if NODE_ENV is %p',
    async (NODE_ENV) => {
      jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV });
      const useFactory = () => ({});
      for (const route of [{}, { guard: undefined }, { guard: [] }] as never as { guard: never }[]) {
        const refusal = /guard is (undefined|an empty list), but must be .* pass guard: \{ canActivate/;
        expect(() => LockInspectorModule.forRoot(route)).toThrow(refusal);
        expect(() => LockInspectorModule.forRootAsync({ ...route, useFactory })).toThrow(refusal);
      }
      await start(() => LockInspectorModule.forRoot({ guard: OperatorGuard }));
      await start(() => LockInspectorModule.forRootAsync({ guard: new OperatorGuard(), useFactory }));
    },
  );

  describe('with a provider from a module in `imports`', () => {
    @Injectable()
    class Config {
      createLockInspectorOptions() {
        return { showKeys: true };
      }
    }

    @Module({ providers: [Config], exports: [Config] })
    class ConfigModule {}

    @Injectable()
    class ConfiguredGuard extends OperatorGuard {
      constructor(readonly config: Config) {
        super();
      }
    }

    const imports = [ConfigModule];
    const useFactory = () => ({});

    it.each([
      ['the guard of forRoot()', () => LockInspectorModule.forRoot({ imports, guard: ConfiguredGuard })],
      [
        'the guard of forRootAsync()',
        () => LockInspectorModule.forRootAsync({ imports, guard: ConfiguredGuard, useFactory }),
      ],
      [
        'useFactory',
        () => LockInspectorModule.forRootAsync({ imports, guard: OperatorGuard, inject: [Config], useFactory }),
      ],
      ['useExisting', () => LockInspectorModule.forRootAsync({ imports, guard: OperatorGuard, useExisting: Config })],
    ])('resolves it for %s', async (_, inspector) => {
      await expect(start(inspector)).resolves.toBeUndefined();
    });
  });

  it.each([
    ['undefined in a list', [undefined]],
    ['undefined beside another', [OperatorGuard, undefined]],
    ['null', null],
  ])('does not start with a guard that is missing, as after a circular import: %s', async (_, guard) => {
    await expect(start(() => LockInspectorModule.forRoot({ guard: guard as never }))).rejects.toThrow(
      /guard is (undefined|null), but must be a class/,
    );
  });

  it('names the invalid option', async () => {
    const refused = (options: object) =>
      expect(start(() => LockInspectorModule.forRoot({ guard: OperatorGuard, ...options }))).rejects;
    await refused({ path: '/locks/:id' }).toThrow(/path is '\/locks\/:id', but must be a path of letters/);
    await refused({ guard: 'admin' }).toThrow(
      /guard is 'admin', but must be a class or an object with canActivate\(\)/,
    );
    await refused({ guard: [OperatorGuard, class {}] }).toThrow(/guard is/);
    await refused({ showKeys: 'yes' }).toThrow(/showKeys is 'yes', but must be true or false/);
    await refused({ showKey: true }).toThrow(/no option "showKey".*Did you mean "showKeys"/);
  });
});

it.each([false, true])(
  "on Fastify with ignoreTrailingSlash: %s, the inspector leaves the application's routes below its path alone",
  async (ignoreTrailingSlash) => {
    @Controller()
    class Orders {
      @Get(':tenant/orders/:id')
      order(): string {
        return 'order';
      }
    }
    const imports = [
      LockModule.forRoot({ store: memoryStore() }),
      LockInspectorModule.forRoot({ guard: { canActivate: () => true } }),
    ];
    const module = await Test.createTestingModule({ imports, controllers: [Orders] }).compile();
    const app = module.createNestApplication<NestFastifyApplication>(
      new FastifyAdapter({ routerOptions: { ignoreTrailingSlash } }),
      { logger: false, routeConflictPolicy: { duplicate: 'error', shadow: 'error' } },
    );
    await app.init();
    const bodies = [];
    for (const url of ['/locks/', '/locks/orders/7']) bodies.push((await app.inject({ url })).body);
    await app.close();
    expect(bodies).toEqual([expect.stringContaining('src="inspector.js"'), 'order']);
  },
);
