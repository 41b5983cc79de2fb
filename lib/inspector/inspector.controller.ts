import { Controller, Get, Inject, Param, Post, Req, Res, UseGuards, VERSION_NEUTRAL, type Type } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import type { IncomingHttpHeaders } from 'node:http';
import type { StoreName } from '../core/engine/lock.telemetry.js';
import { isObject } from '../core/options/index.js';
import { ForcedReleases, senderOf, type NamedHolder, type ReleaseRequest } from './forced.releases.js';
import type { InspectorGuard } from './inspector.options.js';
import { InspectorService, LOCK_ORDERS, type LockOrder, type StateRequest } from './inspector.service.js';
import { jsonBody } from './json-body.js';
import { PAGE_FILES } from './page.files.js';

/** What requests of Express and Fastify have in common. */
interface HttpRequest {
  readonly url: string;
  /** As it came, where a router has shortened `url`. */
  readonly originalUrl?: string;
  readonly headers: IncomingHttpHeaders;
  readonly ip?: string;
  readonly user?: unknown;
  readonly body: unknown;
}

const HEADERS = {
  'Content-Security-Policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; " +
    "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
  'Cache-Control': 'no-store',
  'Cross-Origin-Resource-Policy': 'same-origin',
  'Referrer-Policy': 'no-referrer',
  'X-Content-Type-Options': 'nosniff',
} as const;

const TYPES = {
  css: 'text/css; charset=utf-8',
  html: 'text/html; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  json: 'application/json; charset=utf-8',
  svg: 'image/svg+xml',
} as const;

/** The controller of one inspector. Its path and its guards are known only when the module is defined. */
export function inspectorController(path: string, guards: readonly InspectorGuard[]): Type {
  @Controller({ path, version: VERSION_NEUTRAL })
  @UseGuards(...guards)
  class LockInspectorController {
    constructor(
      @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
      @Inject(InspectorService) private readonly inspector: InspectorService,
      @Inject(ForcedReleases) private readonly releases: ForcedReleases,
    ) {}

    @Get()
    page(@Req() { url, originalUrl = url }: HttpRequest, @Res() response: unknown): void {
      // Links are relative, because a proxy may strip the start of the path. They use the configured path, never the request's.
      const address = originalUrl.replace(/\?.*/s, '');
      const folder = address.endsWith('/') ? '' : `${path.slice(path.lastIndexOf('/') + 1)}/`;
      this.send(response, 200, 'html', PAGE_FILES['inspector.html'].replaceAll('{folder}', folder));
    }

    @Get(':file')
    file(@Param('file') name: string, @Res() response: unknown): void {
      const type = name.slice(name.lastIndexOf('.') + 1) as keyof typeof TYPES;
      if (Object.hasOwn(PAGE_FILES, name)) this.send(response, 200, type, PAGE_FILES[name as keyof typeof PAGE_FILES]);
      else this.send(response, 404, 'json', { message: 'Not Found' });
    }

    /** By POST, so that what is searched for is in no access log. */
    @Post('state')
    async state(@Req() request: HttpRequest, @Res() response: unknown): Promise<void> {
      const wanted = readStateRequest(await jsonBody(request), this.inspector.stores);
      if (wanted === undefined)
        this.send(response, 400, 'json', { message: 'Send JSON with only these fields: store, prefix, order, page.' });
      else this.send(response, 200, 'json', await this.inspector.state(wanted));
    }

    @Post('release')
    async release(@Req() request: HttpRequest, @Res() response: unknown): Promise<void> {
      const [status, body] = await this.tryRelease(request);
      this.send(response, status, 'json', body);
    }

    private async tryRelease(request: HttpRequest): Promise<[status: number, body: object]> {
      if (!isSameOrigin(request.headers)) {
        return [
          403,
          { message: 'Only a page of this origin can release locks. A proxy must pass on the Host header.' },
        ];
      }
      const wanted = readReleaseRequest(await jsonBody(request), this.inspector.stores);
      if (wanted === undefined)
        return [400, { message: 'Send JSON of the form { store, key, holders: [{ holder, token }] }.' }];
      const answer = await this.releases.release(wanted, senderOf(request));
      this.inspector.refresh();
      return [{ released: 200, free: 404, changed: 409 }[answer], { answer }];
    }

    /** Not by returning it: interceptors of the application may change what handlers return. */
    private send(response: unknown, status: number, type: keyof typeof TYPES, body: unknown): void {
      const { httpAdapter } = this.host;
      for (const [name, value] of Object.entries(HEADERS)) httpAdapter.setHeader(response, name, value);
      httpAdapter.setHeader(response, 'Content-Type', TYPES[type]);
      httpAdapter.reply(response, body, status);
    }
  }
  return LockInspectorController;
}

/**
 * Whether a request comes from a page of this very origin, so that another site cannot release locks with an operator's cookies. Browsers
 * tell by `Sec-Fetch-Site` over HTTPS and on localhost, and by `Origin` everywhere.
 */
function isSameOrigin({ host, origin, 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
  if (site !== undefined) return site === 'same-origin';
  return origin !== undefined && URL.canParse(origin) && new URL(origin).host === host;
}

/** `undefined` for what the page does not send. */
function readStateRequest(body: unknown, stores: readonly StoreName[]): StateRequest | undefined {
  if (!isObject(body)) return undefined;
  const { store = stores[0]?.name, prefix = '', order = 'age', page = 0, ...unknown } = body;
  if (Object.keys(unknown).length > 0) return undefined;
  if (!isOneOf(namesOf(stores), store) || !isText(prefix)) return undefined;
  if (!isOneOf<LockOrder>(LOCK_ORDERS, order) || !Number.isSafeInteger(page) || Number(page) < 0) return undefined;
  return { store, prefix, order, page: Number(page) };
}

/** `undefined` for what the page does not send. */
function readReleaseRequest(body: unknown, stores: readonly StoreName[]): ReleaseRequest | undefined {
  if (!isObject(body)) return undefined;
  const { store, key, holders, ...unknown } = body;
  if (Object.keys(unknown).length > 0) return undefined;
  if (!isOneOf(namesOf(stores), store) || !isText(key) || key === '') return undefined;
  return Array.isArray(holders) && holders.every(isHolder) ? { store, key, holders } : undefined;
}

const isHolder = (value: unknown): value is NamedHolder =>
  isObject(value) && [value['holder'], value['token']].every((each) => each === null || isText(each));

const namesOf = (stores: readonly StoreName[]): string[] => stores.map(({ name }) => name);

const isText = (value: unknown): value is string => typeof value === 'string' && value.isWellFormed();

const isOneOf = <T extends string>(known: readonly T[], value: unknown): value is T => known.includes(value as T);
