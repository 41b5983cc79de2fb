import { systemClock, type AcquireRequest, type Timer } from '../../../core/contract/index.js';
import type { SessionDialect } from './session.dialect.js';
import type { SessionPool } from './session.pool.js';
import type { Session } from './session.js';

const FIRST_LOOK = 1;
// So long a request may take to reach the server's queue before its session counts as dead.
const PATIENCE = 5_000;

/**
 * Looks, from another session, at one that waits in the server's queue and cannot be asked itself: reports who holds the key,
 * and ends the wait when the server does not know of it any more. Gives how to stop.
 */
export function watchQueue(
  session: Session,
  request: AcquireRequest,
  dialect: SessionDialect,
  sessions: SessionPool,
  interval: number,
): () => void {
  let timer: Timer | undefined;
  let stopped = false;
  let missingSince: number | undefined;

  const look = async (pause: number): Promise<void> => {
    let next = interval;
    try {
      const seen = await sessions.ask(async (ask) => {
        if (!(await dialect.isQueued(ask, session.id))) return undefined;
        missingSince = undefined;
        const holder = await dialect.inspect(ask, request.key);
        return { holder: holder && { label: holder.label } };
      });
      if (stopped) return;
      if (seen) request.onStatus({ kind: 'contended', ...seen });
      else {
        next = Math.min(2 * pause, next);
        missingSince ??= performance.now();
        if (performance.now() - missingSince > PATIENCE) {
          session.destroy(new Error('the server does not know of the wait any more'));
        }
      }
    } catch (cause) {
      if (stopped) return;
      request.onStatus({ kind: 'unreachable', cause: dialect.toLockError(cause, sessions.pool.address) });
    }
    timer = systemClock.after(next, () => void look(next));
  };

  void look(FIRST_LOOK);
  return () => {
    stopped = true;
    timer?.cancel();
  };
}
