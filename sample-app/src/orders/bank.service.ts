import { Injectable } from '@nestjs/common';
import { setTimeout } from 'node:timers/promises';

/** Long enough to watch a second request wait. */
const LATENCY_MS = 3_000;

/** Simulates a slow bank. A real one charges once per idempotency key. */
@Injectable()
export class BankService {
  async charge(_request: { idempotencyKey: string }): Promise<void> {
    await setTimeout(LATENCY_MS);
  }
}
