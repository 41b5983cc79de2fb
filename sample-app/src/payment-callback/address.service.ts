import { Injectable } from '@nestjs/common';
import { setTimeout } from 'node:timers/promises';

const LATENCY_MS = 100;

/** Simulates a remote service that verifies the shipping address. */
@Injectable()
export class AddressService {
  async check(_orderId: string): Promise<void> {
    await setTimeout(LATENCY_MS);
  }
}
