import { inherits, type Members } from '../../utils/members.js';
import { runAttached, runDetached } from '../events/current-event.js';
import { wrap } from '../wrappers.js';

/** Follows the emitter of `@nestjs/event-emitter`. Only the sending method shows whether a listener can be awaited. */
export function followEventEmitter(emitter: Members): void {
  if (!inherits(emitter, 'emitAsync', 'onAny')) return;
  wrap(emitter, ['emit'], (method, args) => runDetached(() => method(args)));
  wrap(emitter, ['emitAsync'], (method, args) => runAttached(true, () => method(args)));
}
