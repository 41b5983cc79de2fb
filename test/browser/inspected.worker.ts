// One instance of an application behind a balancer. It takes part in an election, and has run a job of runJob().
import { ExpressAdapter } from '@nestjs/platform-express';
import { LockService } from '../../lib/index.js';
import { sqliteStore } from '../../lib/stores/sql/sqlite/index.js';
import { answerCalls } from '../support/workers/answer-calls.js';
import { InspectedApp } from './inspected-app.js';

const { filename, showKeys } = JSON.parse(process.argv[2]!) as { filename: string; showKeys: boolean };
const store = sqliteStore({ filename, commandTimeout: '20s' });
const { app, url } = await InspectedApp.start(
  new ExpressAdapter(),
  store,
  { showKeys },
  { instance: `web-${process.pid}` },
);
const locks = app.get(LockService);
void locks.campaign('tenant:jane', () => new Promise(() => undefined));
await locks.runJob('report:jane', { tick: new Date(), retries: 1 }, () => undefined);

answerCalls({ url: () => Promise.resolve(url) });
