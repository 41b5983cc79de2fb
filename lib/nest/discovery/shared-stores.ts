import type { InjectionToken } from '@nestjs/common';
import type { DiscoveryService } from '@nestjs/core';
import { describeStore, type AnyNamedStore } from '../../core/engine/backend/named-store.js';
import { optionError } from '../../core/options/index.js';
import { BEFORE_CHANGING_STORE } from '../../utils/pages.js';
import type { RuntimeRef } from '../runtime-ref.js';

/**
 * Checks that all configurations of a module agree on their stores, which must be open by now unless they are lazy.
 *
 * @param effect what follows if they differ
 */
export function requireSharedStores(discovery: DiscoveryService, token: InjectionToken, effect: string): void {
  const seen = new Map<string, AnyNamedStore>();
  for (const provider of discovery.getProviders()) {
    if (provider.token !== token) continue;
    const { sharedStores, slot } = provider.instance as RuntimeRef<unknown>;
    for (const [name, store] of sharedStores) {
      const first = seen.getOrInsert(name, store);
      if (store.isSameAs(first)) continue;
      throw optionError(
        slot.module,
        `this application configures the module more than once, and its store "${name}" is not known to be the same each time ` +
          `(${describeStore(first.store)}; ${describeStore(store.store)}), so ${effect}. If the modules have no key in common, ` +
          `set independent: true in the options of one. Otherwise call forRoot() only once, in the root module. ${BEFORE_CHANGING_STORE}`,
      );
    }
  }
}
