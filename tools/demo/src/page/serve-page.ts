import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { NestExpressApplication } from '@nestjs/platform-express';
import type { Request, Response } from 'express';
import { once } from 'node:events';
import { createServer } from 'node:net';
import 'reflect-metadata';
import type { PageSettings } from './page-contract.js';
import { PageController } from './page.controller.js';
import { readPitfalls } from './pitfalls.js';
import { Stage } from './stage.js';

const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; " +
  "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/** The page's own files, and those that it shares with the inspector. */
const FOLDERS = ['tools/demo/public', 'lib/inspector/page'];

/** Serves the demo page on the loopback interface. */
export async function servePage(settings: PageSettings): Promise<{ readonly url: string; close(): Promise<void> }> {
  // Fail at start-up if the documentation cannot be parsed.
  await readPitfalls();
  const stage = new Stage(settings);

  @Module({ controllers: [PageController], providers: [{ provide: Stage, useValue: stage }] })
  class PageModule {}

  const app = await NestFactory.create<NestExpressApplication>(PageModule, { logger: ['error', 'warn'] });
  app.use(({ headers, method }: Request, response: Response, next: () => void) => {
    response.setHeader('Content-Security-Policy', POLICY);
    // CSRF protection: other sites must not start runs.
    if (method !== 'GET' && headers['sec-fetch-site'] !== 'same-origin') response.sendStatus(403);
    else next();
  });
  for (const folder of FOLDERS) app.useStaticAssets(folder);
  await app.listen(await freePort(settings.port), '127.0.0.1');
  stage.open(settings.store);
  return {
    url: await app.getUrl(),
    close: async () => {
      await stage.close();
      app.getHttpServer().closeAllConnections();
      await app.close();
    },
  };
}

/** Returns the wanted port if it is free, otherwise 0, which selects any free port. */
async function freePort(wanted: number): Promise<number> {
  const probe = createServer().listen(wanted, '127.0.0.1');
  try {
    await once(probe, 'listening');
  } catch {
    return 0;
  }
  probe.close();
  await once(probe, 'close');
  return wanted;
}
