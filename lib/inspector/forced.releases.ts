import { Inject, Injectable, Logger } from '@nestjs/common';
import { LockService } from '../lock.service.js';
import { shownHolder } from './lock.row.js';

/** What an operator wants to end: the hold that they looked at, with the key as they typed it. */
export interface ReleaseRequest {
  readonly store: string;
  readonly key: string;
  readonly holder: string | null;
  readonly token: string | null;
}

/** `free`: nobody holds that key. `changed`: somebody else does than the one who was shown. */
export type ReleaseAnswer = 'released' | 'free' | 'changed';

/** Releases locks by hand, and keeps account of it in the log. */
@Injectable()
export class ForcedReleases {
  private readonly logger = new Logger('LockInspector');

  constructor(@Inject(LockService) private readonly locks: LockService) {}

  /** @param by who asks for it, for the log */
  async release({ store, key, holder, token }: ReleaseRequest, by: string): Promise<ReleaseAnswer> {
    const lock = await this.locks.inspect(key, { store });
    if (lock === undefined) return 'free';
    const held = shownHolder(lock);
    if (held.holder !== holder || held.token !== token) return 'changed';
    // Before it happens: an answer that is lost must not keep it out of the log.
    this.logger.warn(
      `${by} releases ${JSON.stringify(key)} (store "${store}", holder ${holder ?? 'unknown'}, token ${token ?? 'none'}) ` +
        `at ${new Date().toISOString()}.`,
    );
    return (await this.locks.forceRelease(key, { store })) ? 'released' : 'free';
  }
}

/** Who sends a request, as far as it tells: the user that a guard has put there, and the address. */
export function senderOf({ user, ip }: { readonly user?: unknown; readonly ip?: string | undefined }): string {
  const { username, email, name, sub, id } = Object(user) as Record<string, unknown>;
  const known = [username, email, name, sub, id, user].find((each) => ['string', 'number'].includes(typeof each));
  return `${known === undefined ? 'Somebody' : JSON.stringify(known)} from ${ip ?? 'an unknown address'}`;
}
