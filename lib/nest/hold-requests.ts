import type { HttpAdapterHost } from '@nestjs/core';
import { EventEmitter } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';

const SAFE_METHODS: readonly (string | undefined)[] = ['GET', 'HEAD', 'OPTIONS'];

/**
 * Leaves each further HTTP request that can write unanswered. Its handler would otherwise do the work before its first
 * locked call and no more, and would keep a database connection that a running call needs.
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
