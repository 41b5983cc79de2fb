import { Logger } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { NestFactory } from '@nestjs/core';
import { AppModule } from './app.module.js';
import type { Environment } from './environment.js';

// The signature of a payment notice covers its body as it was sent.
const app = await NestFactory.create(AppModule, { rawBody: true });
// On SIGTERM, calls in flight finish and release their locks.
app.enableShutdownHooks();

const config = app.get<ConfigService<Environment, true>>(ConfigService);
await app.listen(config.get('PORT', { infer: true }), config.get('HOST', { infer: true }));
Logger.log(`Listening on ${await app.getUrl()}`, 'Bootstrap');
