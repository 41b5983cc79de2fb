// What the application must say about a method, so that no call receives the outcome of another.
import { LockOptionsError } from '../../core/errors/index.js';
import { isCqrsEventHandler, isEventListener, transportsOf } from '../../nest/nest-internals.js';
import { isMessage, replyingTransportsOf, type Transport } from './incoming.js';
import { SCOPE_EXAMPLE, type IdempotencyScope, type Scope } from './scope.js';

export interface Declaration {
  readonly callSite: string;
  readonly scope: Scope | undefined;
  readonly headerKey: { readonly scope?: Scope | undefined } | undefined;
  readonly webhook: boolean;
}

/** A method that cannot run as it is declared. */
export interface Omission {
  readonly problem: keyof typeof PROBLEMS;
  readonly subject: string;
}

const PROBLEMS = {
  request:
    'nothing says who may receive the response, so one user could receive that of another. ' +
    'If a route receives the events of a provider, set webhook: true. ' +
    `Otherwise set scope in IdempotencyModule or on the decorator, to a function that returns the caller's ID, such as ${SCOPE_EXAMPLE}. ` +
    "If everybody may receive a response, set scope: 'global' on its decorator. In a test, pass the module's scope on: { ...testIdempotency(), scope }",
  message:
    'nothing says who may receive the reply to a message. The scope of IdempotencyModule reads an HTTP request, so it does not apply. ' +
    "Set scope on the decorator, to a function of the gateway's client or the message's context, such as (client: { data: { userId?: string } }) => client.data.userId. " +
    "If every sender of the same message may receive the reply, set scope: 'global'",
  header:
    'the decorator and the module have different scopes, and either could own the keys of header(). ' +
    "Name the owner, as in header('Idempotency-Key', { scope }). It is a part of each key, so if a route already has records, name that of the module",
  service:
    'the key leaves out a parameter, so a call could receive the result for other arguments. ' +
    "Set fingerprint to a function of the method's arguments that returns what a repeat must have in common, as in (id: string, amount: number) => ({ amount }), " +
    'or to () => null if they may differ. Both keep the records',
};

export function scopeOf(declaration: Declaration, transport: Transport, ofModule: IdempotencyScope | undefined): Scope {
  const found = findScope(declaration, transport, ofModule);
  if (typeof found === 'object') throw omissionError([found]);
  return found;
}

function findScope(
  { callSite: subject, scope, headerKey, webhook }: Declaration,
  transport: Transport,
  ofModule: IdempotencyScope | undefined,
): Scope | Omission {
  if (headerKey?.scope !== undefined) return headerKey.scope;
  if (webhook) return scope ?? 'global';
  if (isMessage(transport)) return scope ?? { problem: 'message', subject };
  // 0.2.0 stored the records of such a route under the module's scope.
  if (headerKey && scope && ofModule && scope !== ofModule) return { problem: 'header', subject };
  return scope ?? ofModule ?? { problem: 'request', subject };
}

export function handlerOmissions(
  declaration: Declaration,
  method: object,
  ofModule: IdempotencyScope | undefined,
): Omission[] {
  const scopes = replyingTransportsOf(method).map((transport) => findScope(declaration, transport, ofModule));
  return scopes.filter((found) => typeof found === 'object');
}

/** An event handler needs no fingerprint, because its key is the event's ID. */
export function serviceOmissions(
  { callSite, uncompared }: { readonly callSite: string; readonly uncompared: readonly string[] },
  type: object,
  name: string | symbol,
  method: object,
): Omission[] {
  if (uncompared.length === 0 || transportsOf(method).length > 0) return [];
  if (isEventListener(method) || isCqrsEventHandler(type, name)) return [];
  return [{ problem: 'service', subject: `${callSite} (${uncompared.join(', ')})` }];
}

/** Returns one error for all omissions, so that one failed start-up shows them all. */
export function omissionError(omissions: readonly Omission[]): LockOptionsError {
  const sentences = [...Map.groupBy(omissions, ({ problem }) => problem)].map(
    ([problem, group]) => `${[...new Set(group.map(({ subject }) => subject))].join('; ')}: ${PROBLEMS[problem]}.`,
  );
  return new LockOptionsError(sentences.join(' '));
}
