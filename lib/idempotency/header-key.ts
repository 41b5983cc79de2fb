import { BadRequestException, type ExecutionContext } from '@nestjs/common';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import type { Readable } from 'node:stream';
import { LockKeyError } from '../core/errors/index.js';
import { checkLength, refuseUnsafeInteger } from '../core/keys/index.js';
import { isObject, optionError, readOptions, rules, type RulesFor } from '../core/options/index.js';
import { hostParameters, routeConstraints } from '../nest/nest-internals.js';
import { show } from '../utils/show.js';

export interface HeaderKeyOptions {
  /**
   * The owner of a key: a function of the Express or Fastify request that returns, for example, the user's id. If it
   * returns none, the request is refused with status 400, and if it throws, the request fails with that error. With
   * `'global'`, every client that sends a key receives that key's response. The owner is stored and can be logged, so
   * it must not be a secret, such as an API key.
   */
  readonly scope: 'global' | ((request: never) => string | number | undefined | Promise<string | number | undefined>);
  /**
   * Whether a request without the header is refused with status 400. Otherwise it runs without a record.
   * @default false
   */
  readonly required?: boolean;
}

/** An idempotency key that the client sends. Created by {@link header}. */
export interface HeaderKey extends HeaderKeyOptions {
  readonly header: string;
}

interface NodeRequest extends Readable {
  readonly complete: boolean;
  readonly httpVersionMajor: number;
}

interface HttpRequest {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly method: string;
  readonly url: string;
  readonly originalUrl?: string;
  readonly body?: unknown;
  // Express and multer
  readonly route?: { readonly path: unknown };
  readonly readableEnded?: boolean;
  readonly file?: unknown;
  readonly files?: unknown;
  // Fastify
  readonly raw?: NodeRequest;
  readonly routeOptions?: { readonly url?: string };
}

const PRINTABLE = /^[\x20-\x7e]{1,255}$/;

/** The parameter has a type, because the example would not compile without one. */
export const SCOPE_EXAMPLE = '(request: { user: { id: string } }) => request.user.id';

const RULES = {
  scope: rules.check<HeaderKeyOptions['scope']>(
    `a function that identifies the client, such as ${SCOPE_EXAMPLE}, or 'global' if all clients may share responses`,
    (value) => value === 'global' || typeof value === 'function',
  ),
  required: rules.withDefault(false, rules.bool),
} satisfies RulesFor<HeaderKeyOptions>;

/**
 * Makes `@Idempotent()` on a route handler read its key from a request header, usually `Idempotency-Key`.
 *
 * A final 4xx response is recorded, because a client can retry with a new key. The sender of a webhook cannot, so give
 * such a route `storeIf: ({ error, status = 200 }) => !error && status < 400`, and verify the signature in a guard. Add
 * `fingerprint: () => null`, or a redelivery with a new timestamp in its body is refused with status 422.
 *
 * @throws LockOptionsError if `scope` is missing
 */
export function header(name: string, options: HeaderKeyOptions): HeaderKey;
export function header(name: string, options: Partial<HeaderKeyOptions> = {}): HeaderKey {
  const callSite = `header(${show(name)})`;
  rules.text("a header name, such as 'Idempotency-Key'", /^[\w-]+$/)(name, 'the name', callSite);
  return {
    header: name,
    ...readOptions({ callSite, example: `{ scope: ${SCOPE_EXAMPLE} }` }, RULES, options),
  };
}

/**
 * Returns the route, and the record's key, which is made of the route, the scope and the header; `undefined` if an
 * optional header is missing.
 */
export async function readHeaderKey(
  { header: name, scope, required }: HeaderKey,
  context: ExecutionContext,
): Promise<{ readonly route: string; readonly key: string } | undefined> {
  const request = context.getArgByIndex<HttpRequest>(0);
  const value = request.headers[name.toLowerCase()];
  if (value === undefined || value === '') {
    if (required) throw new BadRequestException(`The header ${name} is required`);
    return undefined;
  }
  if (typeof value !== 'string' || !PRINTABLE.test(value)) {
    throw new BadRequestException(`The header ${name} must be one string of 1 to 255 printable characters`);
  }
  const callSite = `header('${name}')`;
  const route = routeOf(request, context);
  const owner = scope === 'global' ? null : checkScope(await scope(request as never), callSite);
  return { route, key: checkLength(JSON.stringify([route, owner, value]), 'the key', callSite) };
}

/** Validates the result of `scope`. */
function checkScope(owner: unknown, callSite: string): string {
  refuseUnsafeInteger(owner, 'the scope', callSite);
  if (owner === '' || (typeof owner !== 'string' && !Number.isFinite(owner))) {
    throw new LockKeyError(
      `${callSite}: scope returned ${show(owner)}, but must return a string or a number that identifies the client.`,
    );
  }
  return checkLength(String(owner), 'the scope', callSite);
}

/** Returns the method, the declared path and the constraints of a request's route, such as `POST /orders/:id`. */
function routeOf({ method, route, routeOptions }: HttpRequest, context: ExecutionContext): string {
  const constraints = routeConstraints(context.getClass(), context.getHandler());
  return [method, routeOptions?.url ?? route?.path, constraints].flat().filter(Boolean).map(String).join(' ');
}

/** Returns the URL and host parameters, which identify the requested resource. */
export function targetOf(context: ExecutionContext): unknown {
  const { originalUrl, url } = context.getArgByIndex<HttpRequest>(0);
  return [originalUrl ?? url, hostParameters(context)];
}

/** Returns the body and the uploads of a request. @throws LockOptionsError if their content is not available */
export async function payloadOf(context: ExecutionContext, callSite: string): Promise<unknown> {
  const request = context.getArgByIndex<HttpRequest>(0);
  const { headers, body, file, files, readableEnded } = request;
  const unavailable = (what: string) =>
    optionError(
      callSite,
      `${what}, so a repeated request cannot be compared with the first. Set fingerprint to a function that identifies the content`,
    );
  const uploads = [file, ...(isObject(files) ? Object.values(files).flat() : [])].filter(isObject);
  // Express 4 sets an empty object for a body that it has not parsed.
  const isUnparsed =
    body === undefined || (readableEnded === false && isObject(body) && Object.keys(body).length === 0);
  if (isUnparsed && uploads.length === 0 && (await hasContent(request)))
    throw unavailable(`the body of type ${show(headers['content-type'])} has not been parsed`);

  const contents = uploads.map(async ({ fieldname, originalname, buffer, path }) => {
    if (buffer !== undefined) return [fieldname, originalname, buffer];
    if (typeof path !== 'string' || path.includes('://'))
      throw unavailable('an upload is neither in memory nor on disk');
    const hash = createHash('sha256');
    for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
    return [fieldname, originalname, hash.digest('hex')];
  });
  return [body, await Promise.all(contents)];
}

/**
 * Whether a request has a body. If its length is not declared, this waits for its first byte or its end, and consumes
 * nothing.
 */
async function hasContent(request: HttpRequest): Promise<boolean> {
  const { headers } = request;
  const stream = request.raw ?? (request as unknown as NodeRequest);
  if (headers['content-length'] !== undefined) return Number(headers['content-length']) > 0;
  if (headers['transfer-encoding'] === undefined && stream.httpVersionMajor !== 2) return false;
  const hasData = (): boolean => stream.readableDidRead || stream.readableLength > 0;
  if (hasData() || stream.complete || stream.destroyed) return hasData();
  await new Promise<void>((resolve) => {
    const events = ['readable', 'end', 'close'];
    const onEvent = (): void => {
      for (const event of events) stream.off(event, onEvent);
      resolve();
    };
    for (const event of events) stream.on(event, onEvent);
  });
  return hasData();
}
