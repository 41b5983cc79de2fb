import { afterAll, afterEach, beforeAll } from '@jest/globals';

/** Returns a list whose functions are called after each test, last first, and then removed. */
export function useCleanUps(): (() => unknown)[] {
  const cleanUps: (() => unknown)[] = [];
  afterEach(async () => {
    for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
  });
  return cleanUps;
}

/** Returns a function that awaits the start of a server, and adds its `stop()` to the clean-ups. */
export function serverStarter(cleanUps: (() => unknown)[]) {
  return async <Server extends { stop(): unknown }>(starting: Server | Promise<Server>): Promise<Server> => {
    const server = await starting;
    cleanUps.push(() => server.stop());
    return server;
  };
}

/** Starts a server for the tests of the enclosing block, and returns its accessor. */
export function useServer<Server extends { stop(): unknown }>(start: () => Promise<Server>): () => Server {
  let server: Server;
  beforeAll(async () => void (server = await start()));
  afterAll(async () => void (await server.stop()));
  return () => server;
}

/** Returns a function that opens a store, and adds its `close()` to the clean-ups. */
export function storeOpener(cleanUps: (() => unknown)[]) {
  return async <Store extends { open(): Promise<void>; close(): Promise<void> }>(store: Store): Promise<Store> => {
    cleanUps.push(() => store.close());
    await store.open();
    return store;
  };
}
