import { BadRequestException } from '@nestjs/common';
import { LockKeyError } from '../core/errors/index.js';
import { show } from '../core/options/index.js';
import type { HttpRequest } from './idempotent.decorator.js';

export interface HeaderKeyOptions {
  /** Whether a request without the header is refused with status 400. Default: it runs as if there were no decorator. */
  readonly required?: boolean;
  /**
   * Whose key it is, such as the id of the user: two clients may choose the same key. Without it, all clients of the route share their keys.
   *
   * @param request that of Express or Fastify. Without an answer the request fails with `LockKeyError`
   */
  readonly scope?: (request: never) => string | number | undefined | Promise<string | number | undefined>;
}

const PRINTABLE = /^[\x20-\x7e]{1,255}$/;

/** An idempotency key that the client sends. */
export class HeaderKey {
  readonly required: boolean;

  constructor(
    readonly name: string,
    private readonly options: HeaderKeyOptions,
  ) {
    this.required = options.required ?? false;
  }

  /** @param route two routes do not share keys */
  async read(request: HttpRequest, route: string): Promise<string | undefined> {
    const value = request.headers[this.name.toLowerCase()];
    if (value === undefined || value === '') return undefined;
    if (typeof value !== 'string' || !PRINTABLE.test(value)) {
      throw new BadRequestException(`The header ${this.name} must be one text of 1 to 255 printable characters`);
    }
    if (this.options.scope === undefined) return JSON.stringify([route, null, value]);
    const scope: unknown = await this.options.scope(request as never);
    if ((typeof scope !== 'string' && typeof scope !== 'number') || scope === '') {
      throw new LockKeyError(
        `header('${this.name}'): scope answered ${show(scope)}, but must answer a text or a number. Otherwise clients would share their results.`,
      );
    }
    return JSON.stringify([route, scope, value]);
  }
}

/** For `@Idempotent()`: the key comes from a header of the request, as draft-ietf-httpapi-idempotency-key-header says. */
export function header(name = 'Idempotency-Key', options: HeaderKeyOptions = {}): HeaderKey {
  return new HeaderKey(name, options);
}
