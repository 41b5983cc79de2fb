import type { IncomingHttpHeaders } from 'node:http';
import { Readable } from 'node:stream';
import { Controller, Get, Inject, Param, Post, Req, Res, UseGuards, VERSION_NEUTRAL, type Type } from '@nestjs/common';
import { HttpAdapterHost, type AbstractHttpAdapter } from '@nestjs/core';
import type { StoreName } from '../core/engine/reporting/lock-telemetry.js';
import { isObject } from '../core/options/index.js';
import type { InspectorGuard } from './inspector-options.js';
import type { Reply } from './inspector-state.js';
import { InspectorService, LOCK_ORDERS, type LockOrder, type StateRequest } from './inspector.service.js';
import { JOB_ACTIONS, JobRequests, type JobOutcome, type JobRequest } from './job-requests.js';
import { LockReleases, type ReleaseOutcome, type ReleaseRequest } from './lock-releases.js';
import { PAGE_FILES } from './page-files.generated.js';

/** The fields common to Express and Fastify requests. */
interface HttpRequest {
  readonly url: string;
  /** The full URL, if a router has stripped its mount path from `url`. */
  readonly originalUrl?: string;
  readonly headers: IncomingHttpHeaders;
  readonly ip?: string;
  readonly user?: unknown;
  readonly body: unknown;
}

/** Express's default limit. */
const MAX_BODY_BYTES = 100 * 1024;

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

const STATUSES: Record<ReleaseOutcome | JobOutcome, number> = {
  done: 200,
  missing: 404,
  released: 200,
  partly: 200,
  ended: 200,
  free: 404,
  other: 409,
  unsent: 503,
  unknown: 504,
};

/** The controller's path and guards are known only when the module is configured. */
export function inspectorController(path: string, guards: readonly InspectorGuard[]): Type {
  @Controller({ path, version: VERSION_NEUTRAL })
  @UseGuards(...guards)
  class LockInspectorController {
    constructor(
      @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
      @Inject(InspectorService) private readonly inspector: InspectorService,
      @Inject(LockReleases) private readonly releases: LockReleases,
      @Inject(JobRequests) private readonly jobs: JobRequests,
    ) {}

    /** {@link routePage} sets its paths. */
    @Get()
    page(@Req() { url, originalUrl = url }: HttpRequest, @Res() response: unknown): void {
      // Links are relative, because a proxy may strip a prefix. They never copy the request's path.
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

    /** POST keeps searched keys out of access logs. */
    @Post('state')
    async state(@Req() request: HttpRequest, @Res() response: unknown): Promise<void> {
      const wanted = readStateRequest(await jsonBody(request), this.inspector.stores);
      if (wanted === undefined)
        this.send(response, 400, 'json', { message: 'Send JSON with only these fields: store, prefix, order, page.' });
      else this.send(response, 200, 'json', await this.inspector.state(wanted));
    }

    @Post('release')
    release(@Req() request: HttpRequest, @Res() response: unknown): Promise<void> {
      return this.act(request, response, '{ store, key, acquisitions }', (body, by) => {
        const wanted = readReleaseRequest(body, this.inspector.stores);
        return wanted && this.releases.release(wanted, by);
      });
    }

    @Post('job')
    job(@Req() request: HttpRequest, @Res() response: unknown): Promise<void> {
      return this.act(request, response, '{ action, store, key, name, tick }', (body, by) => {
        const wanted = readJobRequest(body, this.inspector.stores);
        return wanted && this.jobs.handle(wanted, by);
      });
    }

    /** @param handle returns `undefined` if the body does not have the form */
    private async act(
      request: HttpRequest,
      response: unknown,
      form: string,
      handle: (body: unknown, by: string) => Promise<Reply<ReleaseOutcome | JobOutcome>> | undefined,
    ): Promise<void> {
      if (!isSameOrigin(request.headers)) {
        this.send(response, 403, 'json', { outcome: 'cross-origin' });
        return;
      }
      const reply = await handle(await jsonBody(request), senderOf(request));
      if (reply !== undefined) this.inspector.refresh();
      if (reply === undefined) this.send(response, 400, 'json', { message: `Send JSON of the form ${form}.` });
      else this.send(response, STATUSES[reply.outcome], 'json', reply);
    }

    /** Bypasses the application's interceptors, which may transform return values. */
    private send(response: unknown, status: number, type: keyof typeof TYPES, body: unknown): void {
      const { httpAdapter } = this.host;
      for (const [name, value] of Object.entries(HEADERS)) httpAdapter.setHeader(response, name, value);
      httpAdapter.setHeader(response, 'Content-Type', TYPES[type]);
      httpAdapter.reply(response, body, status);
    }
  }
  return LockInspectorController;
}

/** Fastify 5 has moved these to `routerOptions`. */
interface FastifyConfig {
  readonly ignoreTrailingSlash?: boolean;
  readonly routerOptions?: FastifyConfig;
}

/**
 * Adds a route with a trailing slash if the router distinguishes the two. Otherwise Fastify refuses it as a duplicate.
 */
export function routePage({ prototype }: Type, adapter: AbstractHttpAdapter): void {
  const config =
    adapter.getType() === 'fastify' ? adapter.getInstance<{ initialConfig: FastifyConfig }>().initialConfig : undefined;
  const isStrict = config !== undefined && !config.ignoreTrailingSlash && !config.routerOptions?.ignoreTrailingSlash;
  const descriptor = Reflect.getOwnPropertyDescriptor(prototype as object, 'page') as PropertyDescriptor;
  // Nest removes one trailing slash from a path.
  Get(isStrict ? ['/', '//'] : '/')(prototype as object, 'page', descriptor);
}

/** Protects against CSRF. Browsers send `Sec-Fetch-Site` only over HTTPS and on localhost. */
function isSameOrigin({ host, origin, 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
  if (site !== undefined) return site === 'same-origin';
  return origin !== undefined && URL.canParse(origin) && new URL(origin).host === host;
}

function senderOf({ user, ip }: HttpRequest): string {
  const { username, email, name, sub, id } = Object(user) as Record<string, unknown>;
  const known = [username, email, name, sub, id, user].find((each) => ['string', 'number'].includes(typeof each));
  return `${known === undefined ? 'Somebody' : JSON.stringify(known)} from ${ip ?? 'an unknown address'}`;
}

function readStateRequest(body: unknown, stores: readonly StoreName[]): StateRequest | undefined {
  if (!isObject(body)) return undefined;
  const { store = stores[0]?.name, prefix = '', order = 'age', page = 0, ...unknown } = body;
  if (Object.keys(unknown).length > 0) return undefined;
  if (!isOneOf(namesOf(stores), store) || !isString(prefix)) return undefined;
  if (!isOneOf<LockOrder>(LOCK_ORDERS, order) || !Number.isSafeInteger(page) || Number(page) < 0) return undefined;
  return { store, prefix, order, page: Number(page) };
}

function readReleaseRequest(body: unknown, stores: readonly StoreName[]): ReleaseRequest | undefined {
  if (!isObject(body)) return undefined;
  const { store, key, acquisitions, ...unknown } = body;
  if (Object.keys(unknown).length > 0) return undefined;
  if (!isOneOf(namesOf(stores), store) || !isString(key) || key === '') return undefined;
  return Array.isArray(acquisitions) && acquisitions.every(isString) ? { store, key, acquisitions } : undefined;
}

function readJobRequest(body: unknown, stores: readonly StoreName[]): JobRequest | undefined {
  if (!isObject(body)) return undefined;
  const { action, store, key, name = key, tick, ...unknown } = body;
  if (Object.keys(unknown).length > 0 || !isOneOf(JOB_ACTIONS, action) || !isOneOf(namesOf(stores), store))
    return undefined;
  const hasValidTick = action === 'rerun' ? typeof tick === 'number' : tick === undefined;
  return isString(key) && isString(name) && hasValidTick
    ? { action, store, key, name, tick: tick as number | undefined }
    : undefined;
}

const namesOf = (stores: readonly StoreName[]): string[] => stores.map(({ name }) => name);

const isString = (value: unknown): value is string => typeof value === 'string' && value.isWellFormed();

const isOneOf = <T extends string>(known: readonly T[], value: unknown): value is T => known.includes(value as T);

/** Works with a JSON parser, a raw parser or none. Returns `undefined` unless the body is JSON within the limit. */
async function jsonBody(request: HttpRequest): Promise<unknown> {
  if (!/^application\/json\b/i.test(request.headers['content-type'] ?? '')) return undefined;
  try {
    const body = request instanceof Readable && !request.readableEnded ? await readBody(request) : request.body;
    return typeof body === 'string' || Buffer.isBuffer(body) ? (JSON.parse(body.toString()) as unknown) : body;
  } catch {
    return undefined;
  }
}

async function readBody(stream: AsyncIterable<Buffer>): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  let size = 0;
  // Leaving the loop early would destroy the socket before the response is sent.
  for await (const chunk of stream) {
    size += chunk.length;
    if (size <= MAX_BODY_BYTES) chunks.push(chunk);
  }
  return size <= MAX_BODY_BYTES ? Buffer.concat(chunks) : undefined;
}
