import { Injectable } from '@nestjs/common';
import { setTimeout } from 'node:timers/promises';

const LATENCY_MS = 1_000;

/** Simulates the slow partner shop that issues vouchers. */
@Injectable()
export class PartnerService {
  async prepareVoucher(_account: string, _points: number): Promise<void> {
    await setTimeout(LATENCY_MS);
  }
}
