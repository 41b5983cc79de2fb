import type { Fifo } from '../../../utils/fifo.js';
import type { WaitGroup } from '../../../utils/wait-group.js';
import type { Clock } from '../../contract/index.js';
import type { Cleaner } from '../backend/cleaner.js';
import type { HandOffLimits } from './hand-off.js';
import type { Hold } from './hold.js';
import type { Watchdog } from './watchdog.js';
import type { LockEventHub } from '../reporting/lock-events.js';
import type { LockTracer } from '../reporting/lock-telemetry.js';

/** The collaborators that all queues, holds and leases of one engine share. */
export interface EngineContext {
  readonly clock: Clock;
  readonly label: string;
  readonly handOff: HandOffLimits;
  readonly events: LockEventHub;
  readonly watchdog: Watchdog;
  readonly cleaner: Cleaner;
  /** Store operations that must finish before the stores are closed. */
  readonly pending: WaitGroup;
  /** The holds whose release is in flight. A `Set` would slow down garbage collection: see `KeyMap`. */
  readonly releasing: Fifo<Hold>;
  tracer: LockTracer | undefined;
}
