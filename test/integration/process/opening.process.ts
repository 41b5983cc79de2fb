// An application at its start, with stores that leave nothing but timers that do not keep a process alive.
import { NestFactory } from '@nestjs/core';
import { systemClock } from '../../../lib/core/contract/index.js';
import { IdempotencyModule } from '../../../lib/idempotency/index.js';
import { LockModule } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';

const open = () =>
  new Promise<void>((_, reject) => {
    systemClock.after(50, () => reject(new Error('nobody has connected the client')));
  });
const startupTimeout = '1s';

for (const module of [
  LockModule.forRoot({ store: Object.assign(memoryStore(), { open }), startupTimeout }),
  IdempotencyModule.forRoot({ records: Object.assign(memoryRecords(), { open }), startupTimeout }),
]) {
  const starting = NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
  await starting.catch((error: unknown) => console.log(String(error)));
}
