// The methods that a framework calls without awaiting them. PRIVATE-APIS.md lists the metadata keys.
import 'reflect-metadata';
import { CATCH_WATERMARK } from '@nestjs/common/constants.js';
import { optionError } from '../../core/options/index.js';
import { declaredCallSites, declaringPrototype } from '../lock-metadata.js';
import type { DecoratedClass } from './decorated-classes.js';

interface Rule {
  readonly applies: (owner: DecoratedClass, method: DecoratedClass['methods'][number]) => boolean;
  readonly problem: string;
  readonly fix: string;
}

const NEEDS_AWAIT = Symbol.for('nestjs-distributed-lock:needs-await');

const GATEWAY_HOOKS = ['handleConnection', 'handleDisconnect', 'afterInit'];
const QUEUE_LISTENER_METADATA = [
  'bullmq:worker_events_metadata',
  'bullmq:queue_events_metadata',
  'bull:module_on_queue_event',
];

const UNHANDLED = 'so a busy key, an invalid key or an outage would skip it, and could end the process';
const CALL_IN_TRY = 'call that inside try: try { await this.work(id); } catch (error) { … }';

const RULES: readonly Rule[] = [
  {
    applies: ({ type }, { name }) => GATEWAY_HOOKS.includes(name) && Reflect.hasMetadata('websockets:is_gateway', type),
    problem: `Nest does not await this hook of a gateway, ${UNHANDLED}`,
    fix: `Keep checks such as authentication in the hook. Move the decorator and the work to another method, and then ${CALL_IN_TRY}`,
  },
  {
    applies: (_owner, { method }) => QUEUE_LISTENER_METADATA.some((key) => Reflect.hasMetadata(key, method)),
    problem: `a queue or a worker does not await its event listener, ${UNHANDLED}`,
    fix: `Move the decorator and the work to another method, and ${CALL_IN_TRY}`,
  },
  {
    applies: ({ type, isBoundAsFilter }, { name }) =>
      name === 'catch' && (isBoundAsFilter || Reflect.hasMetadata(CATCH_WATERMARK, type)),
    problem: `Nest does not await an exception filter, ${UNHANDLED}`,
    fix: `Keep the response in the filter. Move the decorator and the other work to another method, and then ${CALL_IN_TRY}`,
  },
  {
    applies: ({ isMiddleware }, { name }) => name === 'use' && isMiddleware,
    problem: 'a middleware returns as soon as it has called next(), so the decorator would not cover the handler',
    fix: "To cover the handler, move the decorator to the route. To cover the middleware's own work, move the decorator and that work to another method, and await that before next()",
  },
];

/**
 * Refuses the decorators on the methods in {@link RULES}. Catching the lock's error instead would silently skip a
 * method that may authenticate the client.
 */
export function refuseUnawaitedMethods(classes: readonly DecoratedClass[]): void {
  for (const owner of classes) {
    for (const method of owner.methods) {
      const callSite = callSiteOf(owner, method.name);
      if (callSite === undefined) continue;
      const rule = RULES.find(({ applies }) => applies(owner, method));
      if (rule !== undefined) throw optionError(callSite, `${rule.problem}. ${rule.fix}`);
    }
  }
}

/** Ignores a decorator on `super`, because an override can catch its error. */
function callSiteOf({ type }: DecoratedClass, name: string): string | undefined {
  const prototype = declaringPrototype(type.prototype, name);
  if (prototype === null) return undefined;
  const marked = Reflect.getOwnMetadata(NEEDS_AWAIT, prototype, name) as string | undefined;
  return marked ?? declaredCallSites(prototype, name)[0];
}

/** Applies the rules to a method whose decorator takes a lock without `@DistributedLock()`. */
export function requireAwaitingCaller(prototype: object, name: string | symbol, callSite: string): void {
  Reflect.defineMetadata(NEEDS_AWAIT, callSite, prototype, name);
}
