import { Injectable } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import type { LockModuleOptions, LockOptionsFactory, LockStore } from 'nestjs-distributed-lock';
import { postgresStore } from 'nestjs-distributed-lock/postgres';
import { redisStore } from 'nestjs-distributed-lock/redis';
import { sqliteStore } from 'nestjs-distributed-lock/sqlite';
import type { Environment } from '../environment.js';

@Injectable()
export class LockConfigService implements LockOptionsFactory {
  constructor(private readonly config: ConfigService<Environment, true>) {}

  createLockOptions(): LockModuleOptions {
    return {
      store: createStore(this.config.get('LOCKS', { infer: true })),
      ttl: this.config.get('LOCK_TTL', { infer: true }),
      instance: this.config.get('INSTANCE', { infer: true }),
      // A request that waits longer than this is rejected with 423 Locked. Keep it below shutdownTimeout (8 s).
      wait: '5s',
    };
  }
}

export function createStore(location: string): LockStore {
  const scheme = /^(\w+):\/\//.exec(location)?.[1];
  switch (scheme) {
    case undefined:
      return sqliteStore({ filename: location, driver: 'node:sqlite' });
    case 'redis':
    case 'rediss':
      return redisStore({ url: location });
    case 'postgres':
    case 'postgresql':
      return postgresStore({ connection: location });
    default:
      throw new Error(`LOCKS is a ${scheme}:// URL. Use an SQLite file, a redis:// URL or a postgres:// URL.`);
  }
}
