import { AsyncLocalStorage } from 'node:async_hooks';
import { TestEnvironment } from 'jest-environment-node';

// npm exports this setting of .npmrc. The package tests must resolve peer dependencies as a user's npm does.
delete process.env.npm_config_legacy_peer_deps;

const usedStorages = new Set();

for (const method of ['run', 'enterWith']) {
  const original = AsyncLocalStorage.prototype[method];
  AsyncLocalStorage.prototype[method] = function (...args) {
    usedStorages.add(this);
    return original.apply(this, args);
  };
}

/** Never calls back, which the language permits. */
class InertFinalizationRegistry {
  register() {}
  unregister() {}
}

/** Jest's Node environment, with cleanup of what would otherwise outlive a spec. */
export default class Environment extends TestEnvironment {
  async setup() {
    await super.setup();
    // Specs take a key by dropping its handle. The engine would report that whenever the garbage collector happens to
    // run. `leaked.process.ts` tests the report in a process that controls the collector.
    this.global.FinalizationRegistry = InertFinalizationRegistry;
  }

  async teardown() {
    // Before Node 24, every storage that was ever used slows down each promise, and each spec loads new storages.
    for (const storage of usedStorages) storage.disable();
    usedStorages.clear();

    // Registered by ServerProcess. A spec's copy of `process` never emits 'exit'.
    const leftovers = [...(this.global.runningServers ?? [])];
    await Promise.all(leftovers.map((server) => server.kill()));
    await super.teardown();
    for (const { name } of leftovers) console.warn(`Killed ${name}, which a spec left running.`);
  }
}
