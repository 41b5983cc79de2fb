import { Module } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import type { Environment } from '../environment.js';
import { Database } from './database.js';

@Module({
  providers: [
    {
      provide: Database,
      inject: [ConfigService],
      useFactory: (config: ConfigService<Environment, true>) => new Database(config.get('DATABASE', { infer: true })),
    },
  ],
  exports: [Database],
})
export class DatabaseModule {}
