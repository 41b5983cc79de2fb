// Reads the body and the uploads of a request to Express or Fastify.
import type { ExecutionContext } from '@nestjs/common';
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { isObject, optionError } from '../../core/options/index.js';
import { show } from '../../utils/show.js';

interface NodeRequest extends Readable {
  readonly complete: boolean;
  readonly httpVersionMajor: number;
}

export interface HttpRequest {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly method: string;
  readonly url: string;
  readonly originalUrl?: string;
  readonly params?: object;
  readonly query?: object;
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

export async function payloadOf(context: ExecutionContext, callSite: string): Promise<[unknown, unknown[]]> {
  const request = context.getArgByIndex<HttpRequest>(0);
  const { headers, body, readableEnded } = request;
  const uploads = request.file || request.files ? await uploadsOf(request, callSite) : [];
  // Express 4 sets an empty object for a body that it has not parsed.
  const isUnparsed =
    body === undefined || (readableEnded === false && isObject(body) && Object.keys(body).length === 0);
  if (isUnparsed && uploads.length === 0 && (await hasContent(request)))
    throw unavailable(`the body of type ${show(headers['content-type'])} has not been parsed`, callSite);
  return [body, uploads];
}

function uploadsOf({ file, files }: HttpRequest, callSite: string): Promise<unknown[]> {
  const uploads = [file, ...(isObject(files) ? Object.values(files).flat() : [])].filter(isObject);
  const contents = uploads.map(async ({ fieldname, originalname, buffer, path }) => {
    if (buffer !== undefined) return [fieldname, originalname, buffer];
    // The path can be a URL, or that of a file which a pipe has moved.
    if (typeof path !== 'string' || !existsSync(path))
      throw unavailable('an upload is neither in memory nor on disk', callSite);
    const hash = createHash('sha256');
    for await (const chunk of createReadStream(path)) hash.update(chunk as Buffer);
    return [fieldname, originalname, hash.digest('hex')];
  });
  return Promise.all(contents);
}

const unavailable = (what: string, callSite: string): Error =>
  optionError(
    callSite,
    `${what}, so a repeated request cannot be compared with the first. Set fingerprint to a function that identifies the content, or to () => null if the method ignores it`,
  );

/** Whether a request has a body. Without a declared length, waits for its first byte or its end, and reads nothing. */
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
