// Reads and replaces responses of Express and Fastify, which have no public hook for one route. Only the objects of one
// request are patched, so other routes pay nothing. The patches run after serialization, and before compression
// middleware and `onSend` hooks, which run again for a replay.
import { hasMethod, isObject } from '../../core/options/index.js';
import { notReplayable, type NotReplayable, type StoredResponse } from '../records/outcome.js';

type Headers = StoredResponse['headers'];
type Writer = (...args: unknown[]) => unknown;

interface ResponseHead {
  statusCode: number;
  getHeaders(): Headers;
  removeHeader(name: string): unknown;
}

interface NodeResponse extends ResponseHead {
  readonly headersSent: boolean;
  readonly destroyed?: boolean;
  /** HTTP/2 only. */
  readonly stream?: { readonly destroyed: boolean };
  writeHead: Writer;
  write: Writer;
  end: Writer;
  setHeader(name: string, value: unknown): unknown;
  once(event: 'close', listener: () => void): unknown;
  off(event: 'close', listener: () => void): unknown;
  destroy(error: unknown): unknown;
}

interface FastifyReply extends ResponseHead {
  readonly raw: NodeResponse;
  send: Writer;
  header(name: string, value: unknown): unknown;
  serialize(payload: unknown): unknown;
  serializer(serialize: ((payload: unknown) => unknown) | null): unknown;
}

export type HttpResponse = NodeResponse | FastifyReply;

/** Headers that describe the result, rather than the connection, the client or one request. */
const REPLAYED_HEADERS = [
  'cache-control',
  'content-disposition',
  'content-language',
  'content-location',
  'content-range',
  'content-type',
  'etag',
  'expires',
  'last-modified',
  'link',
  'location',
  'vary',
];
const NO_CONTENT = 204;
const NOT_MODIFIED = 304;
const MAX_BODY_ON_HEAP = 16_384;
const STREAM = Symbol('stream');

const rawOf = (response: HttpResponse): NodeResponse => ('raw' in response ? response.raw : response);

/** Moves a long body in the arguments of `end()` off the heap, because many responses can be pending at once. */
function offHeap(args: unknown[]): unknown[] {
  const [chunk, encoding] = args;
  if (typeof chunk !== 'string' || chunk.length <= MAX_BODY_ON_HEAP) return args;
  return args.with(0, Buffer.from(chunk, typeof encoding === 'string' ? (encoding as BufferEncoding) : undefined));
}

export function whenClosed(response: HttpResponse, listener: () => void): () => void {
  const raw = rawOf(response);
  if (raw.destroyed === true || raw.stream?.destroyed === true) listener();
  else raw.once('close', listener);
  return () => void raw.off('close', listener);
}

/** Calls `listener` once, when the response is sent. If it returns a promise, the end of the response waits. */
export function observeResponse(
  response: HttpResponse,
  extraHeaders: readonly string[],
  listener: (content: StoredResponse | NotReplayable, status: number) => Promise<unknown> | undefined,
): void {
  const raw = rawOf(response);
  const { writeHead, write, end } = raw;
  const hadOwnEnd = Object.hasOwn(raw, 'end');
  let writtenHeaders: Headers | undefined;
  let reported = false;
  let pending: Promise<unknown> | undefined;

  const report = (body: unknown): void => {
    if (reported) return;
    reported = true;
    const status = raw.statusCode;
    pending = listener(contentOf(status, writtenHeaders ?? response.getHeaders(), body, extraHeaders), status);
  };

  if ('raw' in response) observePayload(response, report);
  raw.writeHead = (...args) => {
    // Read first, because compression middleware changes the headers in this call.
    if (!reported) writtenHeaders = { ...raw.getHeaders(), ...headersOf(args.at(-1)) };
    return writeHead.apply(raw, args);
  };
  raw.write = (...args) => {
    report(STREAM);
    // Nest 12.8 gives a failed response with a replaced `end()` 5 s in which it can still end as a success.
    if (pending === undefined && !hadOwnEnd && raw.end === endLater) Reflect.deleteProperty(raw, 'end');
    return write.apply(raw, args);
  };
  const endLater: Writer = (...args) => {
    const [chunk, encoding] = args;
    report(
      typeof chunk === 'string' && typeof encoding === 'string'
        ? Buffer.from(chunk, encoding as BufferEncoding)
        : chunk,
    );
    if (pending === undefined) return end.apply(raw, args);
    const delayed = offHeap(args);
    // Frameworks check these before they send another response.
    const flags = ['headersSent', 'writableEnded'];
    for (const flag of flags) Object.defineProperty(raw, flag, { value: true, configurable: true });
    pending
      .then(() => {
        for (const flag of flags) Reflect.deleteProperty(raw, flag);
        end.apply(raw, delayed);
      })
      .catch((error: unknown) => raw.destroy(error));
    return raw;
  };
  raw.end = endLater;
}

/** Reports the payload of a Fastify reply, after `preSerialization` hooks and the response schema have been applied. */
function observePayload(reply: FastifyReply, report: (body: unknown) => void): void {
  const { send } = reply;
  reply.send = (payload) => {
    // The error handler calls send() again.
    if (payload instanceof Error) return send.call(reply, payload);
    if (payload === undefined || typeof payload === 'string' || ArrayBuffer.isView(payload)) report(payload);
    else if (['pipe', 'getReader', 'arrayBuffer'].some((method) => hasMethod(payload, method))) report(STREAM);
    else observeSerializer(reply, report);
    return send.call(reply, payload);
  };
}

function observeSerializer(reply: FastifyReply, report: (body: unknown) => void): void {
  // Fastify has no getter for a reply's serializer. This copy keeps the current one.
  const original = Object.assign(Object.create(Reflect.getPrototypeOf(reply)) as FastifyReply, reply);
  // Fastify skips this default for a reply with a serializer.
  const type = String(reply.getHeaders()['content-type'] ?? 'application/json');
  if (type.includes('json') && !/charset=/i.test(type)) reply.header('content-type', `${type}; charset=utf-8`);
  reply.serializer((payload) => {
    reply.serializer(null);
    const body = original.serialize(payload);
    report(body);
    return body;
  });
}

/** The last argument of `writeHead()` is an object, or a list of names and values. */
function headersOf(argument: unknown): Headers {
  if (!isObject(argument)) return {};
  const list: unknown[] =
    Array.isArray(argument) && !Array.isArray(argument[0])
      ? argument
      : (Array.isArray(argument) ? argument : Object.entries(argument)).flat();
  const entries = list.flatMap((name, index) =>
    index % 2 === 0 ? [[String(name).toLowerCase(), list[index + 1]]] : [],
  );
  return Object.fromEntries(entries) as Headers;
}

function contentOf(
  status: number,
  all: Headers,
  body: unknown,
  extraHeaders: readonly string[],
): StoredResponse | NotReplayable {
  if (body === STREAM) return notReplayable('the response is a stream');
  if (body === undefined && Number(all['content-length']) > 0)
    return notReplayable('the body was omitted for a HEAD request');
  if (status === NOT_MODIFIED || (all['content-encoding'] ?? 'identity') !== 'identity') {
    return notReplayable("the response depends on the first client's cache or Accept-Encoding");
  }
  const headers = Object.fromEntries(
    Object.entries(all).filter(([name]) => REPLAYED_HEADERS.includes(name) || extraHeaders.includes(name)),
  );
  const bytes = ArrayBuffer.isView(body) ? Buffer.from(body.buffer, body.byteOffset, body.byteLength) : undefined;
  return { kind: 'response', status, headers, body: typeof body === 'string' ? body : bytes };
}

/** Sends `stored` instead of the next response. Headers that middleware and guards have already set are kept. */
export function replaceResponse(response: HttpResponse, stored: StoredResponse): void {
  const raw = rawOf(response);
  if (raw.headersSent) return;
  const { writeHead, write, end } = raw;
  const send = 'raw' in response ? response.send : end;
  const headers: Headers = { ...response.getHeaders(), ...stored.headers, 'idempotent-replayed': 'true' };

  const sendStored = (): unknown => {
    Object.assign(raw, { writeHead, write, end: (...args: unknown[]) => end.apply(raw, offHeap(args)) });
    if ('raw' in response) response.send = send;
    for (const name of Object.keys(response.getHeaders())) response.removeHeader(name);
    for (const [name, value] of Object.entries(headers)) {
      if ('raw' in response) response.header(name, value);
      else response.setHeader(name, value);
    }
    // Node no longer adds the length once that header has been removed. Fastify sets it itself.
    if (response === raw && stored.status !== NO_CONTENT)
      raw.setHeader('content-length', Buffer.byteLength(stored.body ?? ''));
    response.statusCode = stored.status;
    return send.call(response, stored.body);
  };
  Object.assign(raw, { writeHead: () => raw, write: () => true, end: sendStored });
  // The error handler calls send() again.
  if ('raw' in response)
    response.send = (payload) => (payload instanceof Error ? send.call(response, payload) : sendStored());
}
