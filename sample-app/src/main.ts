import { Logger } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { NestFactory } from '@nestjs/core';
import { AppModule } from './app.module.js';
import type { Environment } from './environment.js';

const app = await NestFactory.create(AppModule);
// On SIGTERM, calls in flight finish and release their locks.
app.enableShutdownHooks();

const config = app.get<ConfigService<Environment, true>>(ConfigService);
await app.listen(config.get('PORT', { infer: true }), config.get('HOST', { infer: true }));
Logger.log(`Listening on ${await app.getUrl()}`, 'Bootstrap');
