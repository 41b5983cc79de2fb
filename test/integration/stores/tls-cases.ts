// What every store promises about TLS. The servers accept only TLS with a client certificate, so a connection that has
// lost one of its settings fails.
import { AsyncLocalStorage } from 'node:async_hooks';
import { errorMonitor, type EventEmitter } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import tls, { type ConnectionOptions } from 'node:tls';
import { afterAll, describe, expect, it, jest } from '@jest/globals';
import type { LockStore, RecordStore } from '../../../lib/core/contract/index.js';
import { createCertificate } from '../../support/certificate.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { NEVER, newOwner, request, take } from '../../support/stores/requests.js';
import { until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { RotationCommands, RotationConfig } from './certificate-rotation.worker.js';

type Store = LockStore | RecordStore;
type Observer = (options: ConnectionOptions, socket: EventEmitter) => void;

/** The options of `tls.connect()`, in PEM format. */
export interface TlsSettings {
  readonly ca?: string;
  readonly cert: string;
  readonly key: string;
}

/** The self-signed certificate of a server, which also serves as the client's. */
interface Certificate {
  readonly key: string;
  readonly cert: string;
}

/** The ways to configure a store, by name. They must not connect a client of their own. */
interface TlsForms {
  readonly withSettings: Readonly<Record<string, (host: string, settings: TlsSettings) => Store | Promise<Store>>>;
  /** Those that only switch TLS on. */
  readonly withDefaults: Readonly<Record<string, (host: string) => Store | Promise<Store>>>;
  /** Whether the store connects outside the async context of its callers. */
  readonly connectsInBackground?: boolean;
}

export const PATIENT = { commandTimeout: '20s', connectTimeout: '20s' } as const;

const HOST = 'localhost';
/** Resolves to 127.0.0.1, but counts as a host name, which the certificate lacks. */
const OTHER_HOST = '127.1';
const UNTRUSTED = 'DEPTH_ZERO_SELF_SIGNED_CERT';
const ROTATION_WORKER = 'test/integration/stores/certificate-rotation.worker.ts';

/** Creates a certificate in a folder that is removed after the spec. */
export async function useCertificate(): Promise<Certificate & { readonly folder: string }> {
  const folder = mkdtempSync(join(tmpdir(), 'tls-'));
  afterAll(() => rmSync(folder, { recursive: true }));
  return { folder, ...(await createCertificate(folder)) };
}

export function trusting(certificate: Certificate): Required<TlsSettings> {
  const cert = readFileSync(certificate.cert, 'utf8');
  return { ca: cert, cert, key: readFileSync(certificate.key, 'utf8') };
}

export function tlsCases(certificate: Certificate, forms: TlsForms): void {
  const { withSettings, withDefaults, connectsInBackground } = forms;
  const cleanUps = useCleanUps();

  /** By async context, because the gRPC client of a closed store can still connect during a later test. */
  const observers = new AsyncLocalStorage<Observer>();
  let backgroundObserver: Observer | undefined;
  const observe = <T>(observer: Observer, work: () => T): T => {
    if (connectsInBackground) backgroundObserver = observer;
    return observers.run(observer, work);
  };
  const { connect } = tls;
  const spy = jest.spyOn(tls, 'connect').mockImplementation((...args) => {
    const socket = connect(...args);
    (observers.getStore() ?? backgroundObserver)?.(args[0] as ConnectionOptions, socket);
    return socket;
  });
  afterAll(() => spy.mockRestore());

  /**
   * Returns the code of the first TLS error, or else the outcome of `open()`. It reads the sockets, because some
   * clients retry until the store's timeout, and hide the reason.
   */
  function outcomeOf(store: Store): Promise<unknown> {
    return new Promise((resolve) => {
      const opened = observe(
        (_, socket) => socket.on(errorMonitor, ({ code }: NodeJS.ErrnoException) => resolve(code)),
        () => store.open().then(() => resolve('opened'), resolve),
      );
      cleanUps.push(() => Promise.all([store.close(), opened]));
    });
  }

  describe.each(Object.entries(withSettings))('%s', (_, create) => {
    it('uses its CA and client certificate, and verifies the server on every connection', async () => {
      const store = await create(HOST, trusting(certificate));
      const warnings: string[] = [];
      store.onWarning = (warning) => warnings.push(warning);
      cleanUps.push(() => store.close());
      const verifies = new Set<boolean>();
      await observe(
        ({ rejectUnauthorized = true }) => verifies.add(rejectUnauthorized),
        () => store.open().then(() => ('complete' in store ? awaitRecord(store) : handOver(store))),
      );
      expect(warnings).toEqual([]);
      expect([...verifies]).toEqual([true]);
    });

    it('refuses an untrusted certificate', async () => {
      const { cert, key } = trusting(certificate);
      expect(await outcomeOf(await create(HOST, { cert, key }))).toBe(UNTRUSTED);
    });

    it('refuses a trusted certificate of another host', async () => {
      expect(await outcomeOf(await create(OTHER_HOST, trusting(certificate)))).toBe('ERR_TLS_CERT_ALTNAME_INVALID');
    });
  });

  it.each(Object.entries(withDefaults))('%s refuses an untrusted certificate by default', async (_, create) => {
    expect(await outcomeOf(await create(HOST))).toBe(UNTRUSTED);
  });
}

/**
 * Tests a rotation of the certificate, with each store in a process of its own, which an uncaught error ends.
 *
 * @param restart restarts the servers, which read the files of `certificate` again
 * @param stores the URLs of each store's servers
 */
export function rotationCase(
  certificate: Certificate & { readonly folder: string },
  restart: () => Promise<unknown>,
  stores: Partial<Record<RotationConfig['store'], readonly string[]>>,
): void {
  const cleanUps = useCleanUps();
  const serve = ({ cert, key }: TlsSettings): Promise<unknown> => {
    writeFileSync(certificate.cert, cert);
    writeFileSync(certificate.key, key);
    return restart();
  };

  it('runs no call while the certificate is untrusted, and recovers when it is trusted again', async () => {
    const settings = trusting(certificate);
    const other = trusting(await createCertificate(mkdtempSync(join(certificate.folder, 'other-'))));
    const workers = await Promise.all(
      Object.entries(stores).map(async ([store, urls]) => {
        const worker = await WorkerProcess.launch<RotationCommands>(ROTATION_WORKER, { store, urls, settings });
        cleanUps.push(() => worker.kill());
        return [store, worker] as const;
      }),
    );
    const expectOfAll = async (command: keyof RotationCommands, expected?: unknown): Promise<void> => {
      const results = workers.map(async ([store, { remote }]) => [store, await remote[command]().catch(String)]);
      expect(await Promise.all(results)).toEqual(workers.map(([store]) => [store, expected]));
    };

    await expectOfAll('untilRunning');
    try {
      // The file also lists the server's CAs. It keeps the old one, so that only the client has a reason to refuse.
      await serve({ key: other.key, cert: other.cert + settings.cert });
      await expectOfAll('observeOutage', ['unavailable']);
    } finally {
      await serve(settings);
    }
    await expectOfAll('untilRunning');
  }, 120_000);
}

/** Some stores connect for notifications only when a caller waits. */
async function handOver(store: LockStore): Promise<void> {
  const key = newOwner();
  const hold = await take(store, key, { ttl: NEVER });
  const asked = request(key, { wait: true });
  const waiting = store.guarantees.wakeUp === 'push' ? store.acquire(asked) : undefined;
  if (waiting) await until(() => asked.statuses.length > 0);
  expect(await hold.release()).toBe(true);
  expect(await (waiting ?? store.acquire(asked))).toMatchObject({ acquired: true });
}

async function awaitRecord(store: RecordStore): Promise<void> {
  const key = newOwner();
  expect(await store.acquire(key, newOwner(), '', NEVER)).toEqual({ state: 'acquired' });
  const watch = store.watch?.(key, () => undefined);
  await until(() => watch?.live ?? true);
  watch?.stop();
}
