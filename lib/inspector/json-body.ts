import type { IncomingHttpHeaders } from 'node:http';
import { Readable } from 'node:stream';

/** The default limit of Express's JSON parser. */
const MAX_BODY_BYTES = 100 * 1024;

/**
 * Reads the body of an Express or Fastify request, whether the application has a JSON parser, a raw parser or none.
 *
 * @returns `undefined` if the body is not JSON, is incomplete or is too large
 */
export async function jsonBody(request: {
  readonly headers: IncomingHttpHeaders;
  readonly body: unknown;
}): Promise<unknown> {
  if (!/^application\/json\b/i.test(request.headers['content-type'] ?? '')) return undefined;
  try {
    const body = request instanceof Readable && !request.readableEnded ? await read(request) : request.body;
    return typeof body === 'string' || Buffer.isBuffer(body) ? (JSON.parse(body.toString()) as unknown) : body;
  } catch {
    return undefined;
  }
}

async function read(stream: AsyncIterable<Buffer>): Promise<Buffer | undefined> {
  const chunks: Buffer[] = [];
  let size = 0;
  // Leaving the loop early would destroy the socket before the response is sent.
  for await (const chunk of stream) {
    size += chunk.length;
    if (size <= MAX_BODY_BYTES) chunks.push(chunk);
  }
  return size <= MAX_BODY_BYTES ? Buffer.concat(chunks) : undefined;
}
