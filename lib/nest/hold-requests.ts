import type { HttpAdapterHost } from '@nestjs/core';
import { EventEmitter } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';

const SAFE_METHODS: readonly (string | undefined)[] = ['GET', 'HEAD', 'OPTIONS'];

/**
 * Leaves new HTTP requests with an unsafe method unanswered. Their handlers would stop at their first locked call, and
 * could keep a database connection that a running call needs.
 */
export function holdRequests(host: Partial<HttpAdapterHost>): void {
  const server: unknown = host.httpAdapter?.getHttpServer();
  if (!(server instanceof EventEmitter)) return;
  const listeners = server.listeners('request');
  server.removeAllListeners('request').on('request', (request: IncomingMessage, response: ServerResponse) => {
    if (SAFE_METHODS.includes(request.method))
      for (const listener of listeners) listener.call(server, request, response);
  });
}
