import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import 'reflect-metadata';
import { Database, SCHEMA } from '../../../../sample-app/src/database/database.js';
import { keepsJobProgress, lockOptions } from '../instance/lock-options.js';
import { UNCONSTRAINED_TABLE } from '../instance/unconstrained-shipment.repository.js';
import { Cluster } from './cluster.js';
import type { Demo, DemoEvent, DemoSettings } from './demo-contract.js';
import { Partner } from './partner.js';
import { PlayedDemo, type Parts } from './played-demo.js';

/**
 * Opens the database, the locks and the partner. Instances start with the first run.
 *
 * A process can open only one demo at a time, because `node:cluster` puts all of its workers behind one port.
 */
export async function openDemo(settings: DemoSettings = {}): Promise<Demo> {
  const undo: (() => unknown)[] = [];
  const end = async (): Promise<void> => {
    const errors: unknown[] = [];
    while (undo.length > 0) {
      try {
        await undo.pop()!();
      } catch (error) {
        errors.push(error);
      }
    }
    if (errors.length > 0) throw new AggregateError(errors, errors.map(String).join('; '));
  };
  try {
    return new PlayedDemo(await openParts(settings, (work) => undo.push(work)), end);
  } catch (error) {
    await end().catch(console.error);
    throw error;
  }
}

/** @param onEnd registers a clean-up; clean-ups run in reverse order */
async function openParts(
  { store = 'sqlite', url, quick = false, paced = false }: DemoSettings,
  onEnd: (work: () => unknown) => void,
): Promise<Parts> {
  const folder = await mkdtemp(join(tmpdir(), 'lock-demo-'));
  onEnd(() => rm(folder, { recursive: true, force: true }));
  const database = store === 'postgres' ? url! : join(folder, 'shop.sqlite');
  const locks = url ?? join(folder, 'locks.sqlite');

  const db = new Database(database);
  onEnd(() => db.destroy());
  await db.onModuleInit();
  if (db.dialect === 'postgres') onEnd(() => db.run(`DROP SCHEMA ${SCHEMA} CASCADE`));
  await db.run(UNCONSTRAINED_TABLE);
  // On a server, a demo that was killed may have left its schema.
  await db.run(`ALTER TABLE job_run ADD ${db.dialect === 'postgres' ? 'IF NOT EXISTS' : ''} tick DOUBLE PRECISION`);

  const observer = await NestFactory.createApplicationContext(LockModule.forRoot(lockOptions(locks, 'demo')), {
    logger: false,
    abortOnError: false,
  });
  onEnd(() => observer.close());

  const partner = new Partner();
  const partnerUrl = await partner.listen();
  onEnd(() => partner.close());

  const listeners = new Set<(event: DemoEvent) => void>();
  const report = (event: DemoEvent): void => {
    for (const listener of listeners) listener(event);
  };
  const env = { DATABASE: database, LOCKS: locks, PARTNER_URL: partnerUrl, PAYMENT_SECRET: 'unused', NO_COLOR: '1' };
  const sqliteFiles = [database, locks].filter((location) => location.startsWith(folder));
  const cluster = new Cluster(env, sqliteFiles, report);
  onEnd(() => cluster.stopAll());
  const hasJobProgress = keepsJobProgress(locks);
  return { db, locks: observer.get(LockService), hasJobProgress, partner, cluster, quick, paced, listeners, report };
}
