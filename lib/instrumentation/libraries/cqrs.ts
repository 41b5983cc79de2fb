import { inherits, type Members } from '../../utils/members.js';
import { runDetached } from '../events/current-event.js';
import { wrap } from '../wrappers.js';

/** Follows the `EventBus` of `@nestjs/cqrs`. */
export function followCqrs(bus: Members): void {
  if (!inherits(bus, 'publishAll', 'registerSagas')) return;
  // Unlike publish(), it also receives the events that a custom publisher brings in.
  wrap(bus['subject$'], ['next'], (method, args) => runDetached(() => method(args)));
}
