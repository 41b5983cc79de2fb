import { Inject, Injectable, Logger } from '@nestjs/common';
import { LockService } from '../lock.service.js';
import { printable } from '../utils/printable.js';
import { findLock } from './find-lock.js';
import { shownHolder, type ShownHolder } from './lock-row.js';

export type NamedHolder = Pick<ShownHolder, 'holder' | 'token'>;

/** An operator's request to release a lock: the key as typed, and the holders that the page showed. */
export interface ReleaseRequest {
  readonly store: string;
  readonly key: string;
  /** Every holder of the key, because a forced release evicts them all. */
  readonly holders: readonly NamedHolder[];
}

/** `free`: the key is not held. `changed`: it has a holder that the request does not name. */
export type ReleaseOutcome = 'released' | 'free' | 'changed';

/** Force-releases locks for operators, and logs each release for auditing. */
@Injectable()
export class ForcedReleases {
  private readonly logger = new Logger('LockInspector');

  constructor(@Inject(LockService) private readonly locks: LockService) {}

  /** @param by the operator, as named in the log */
  async release({ store, key, holders }: ReleaseRequest, by: string): Promise<ReleaseOutcome> {
    const lock = await findLock(this.locks, store, key);
    if (lock === undefined) return 'free';
    const held = lock.holders.map(shownHolder).map(describe);
    // Holders in one process can have the same description, so each name counts once.
    const named = holders.map(describe);
    for (const holder of held) {
      const index = named.indexOf(holder);
      if (index < 0) return 'changed';
      named.splice(index, 1);
    }
    // Logged first, because the release may succeed although its reply is lost.
    this.logger.warn(
      printable(
        `${by} releases ${JSON.stringify(key)} (store "${store}", ${held.join('; ')}) at ${new Date().toISOString()}.`,
      ),
    );
    return (await this.locks.forceRelease(key, { store })) ? 'released' : 'free';
  }
}

const describe = ({ holder, token }: NamedHolder): string => `holder ${holder ?? 'unknown'}, token ${token ?? 'none'}`;

/** Describes the sender of a request for the log: the user that a guard has attached, if any, and the IP address. */
export function senderOf({ user, ip }: { readonly user?: unknown; readonly ip?: string | undefined }): string {
  const { username, email, name, sub, id } = Object(user) as Record<string, unknown>;
  const known = [username, email, name, sub, id, user].find((each) => ['string', 'number'].includes(typeof each));
  return `${known === undefined ? 'Somebody' : JSON.stringify(known)} from ${ip ?? 'an unknown address'}`;
}
