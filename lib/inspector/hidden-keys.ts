import { createHmac, randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import type { Backend } from '../core/engine/backend/backend.js';
import { canonicalKey } from '../core/keys/index.js';
import { INSPECTOR_KEY } from '../jobs/durable/control.js';
import { LockService } from '../lock.service.js';
import { INSPECTOR_SETTINGS, type InspectorSettings } from './inspector-options.js';

const SECRET_TTL_MS = 24 * 3_600_000;
/** For a store that no other process can reach, or whose secret is not known. */
const OWN_SECRET = randomBytes(32);

/**
 * Names hidden keys by their hashes. A secret keeps a viewer from hashing guesses. Behind a balancer, all instances
 * need the same one, so it is the random owner token of a claim in the key's store.
 */
@Injectable()
export class HiddenKeys {
  private readonly secrets = new Map<string, string>();

  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(INSPECTOR_SETTINGS) private readonly settings: InspectorSettings,
  ) {}

  nameOf(store: string, key: string): string {
    const hmac = createHmac('sha256', this.secrets.get(store) ?? OWN_SECRET).update(canonicalKey(key));
    return `hidden ${hmac.digest('hex').slice(0, 12)}`;
  }

  async readSecret(backend: Backend): Promise<void> {
    const { admin, claims } = this.locks.runtime.engine;
    let found = await admin.inspect(backend, INSPECTOR_KEY);
    if (this.settings.showKeys || ['thread', 'process'].includes(backend.store.guarantees.reach)) return;
    if (found === undefined) {
      const claim = { key: INSPECTOR_KEY, marks: {}, template: undefined, ttl: SECRET_TTL_MS, isSilent: true };
      // A store that refuses writes can still be viewed.
      await claims
        .claim(backend, { ...claim, isOverdue: () => true, isInterrupted: () => false })
        .catch(() => undefined);
      found = await admin.inspect(backend, INSPECTOR_KEY);
    }
    if (found?.owner !== undefined) this.secrets.set(backend.name, found.owner);
  }
}
