// Who may receive the outcome of a handler. Only the application knows that.
import { InternalServerErrorException } from '@nestjs/common';
import { LockKeyError } from '../../core/errors/index.js';
import { escapingLogger } from '../../core/escaping-logger.js';
import { checkLength, refuseUnsafeInteger } from '../../core/keys/index.js';
import { optionError, rules } from '../../core/options/index.js';
import { show } from '../../utils/show.js';

/** Returns the identity of a request's caller, such as the ID of its user. Without one, the request fails with 500. */
export type IdempotencyScope = (request: never) => string | number | undefined | Promise<string | number | undefined>;

export type Scope = IdempotencyScope | 'global';

/** The parameter has a type, because the example would not compile without one. */
export const SCOPE_EXAMPLE = '(request: { user?: { id: string } }) => request.user?.id';

export const SCOPE_RULE = rules.optional(
  rules.check<Scope>(
    `a function that identifies the client, such as ${SCOPE_EXAMPLE}, or 'global' if all clients may share responses`,
    (value) => value === 'global' || typeof value === 'function',
  ),
);

const logger = escapingLogger('IdempotencyModule');

/** Returns the caller of a request, or `null` for `'global'`. Refuses an empty ID, which many callers would share. */
export async function readScope(scope: Scope, request: unknown, callSite: string): Promise<string | null> {
  if (scope === 'global') return null;
  const caller: unknown = await scope(request as never);
  if (caller === undefined || caller === null || caller === '') {
    const cause = optionError(
      callSite,
      `scope returned ${show(caller)}, so the method did not run. Refuse an unknown caller in a guard. If the route receives the events of a provider, set webhook: true. ` +
        "If everybody may receive the result, set scope: 'global' on the decorator, or in header() if the route uses that. The scope is a part of a header() key, so after these two changes, a retry of an earlier request runs again. " +
        'On a message handler, scope receives the client or the context, and not the payload',
    );
    logger.error(cause.message);
    throw new InternalServerErrorException(undefined, { cause });
  }
  refuseUnsafeInteger(caller, 'the scope', callSite);
  if (typeof caller === 'string' || (typeof caller === 'number' && Number.isFinite(caller)))
    return checkLength(String(caller), 'the scope', callSite);
  throw new LockKeyError(
    `${callSite}: scope returned ${show(caller)}, but must return a string or a number that identifies the client.`,
  );
}
