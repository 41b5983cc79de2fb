import { HttpException, HttpStatus, Injectable } from '@nestjs/common';
import { setTimeout } from 'node:timers/promises';

const LATENCY_MS = 10;

/** The provider declined the payment and charged nothing. */
export class PaymentRefusedException extends HttpException {
  constructor() {
    super('The payment was refused', HttpStatus.PAYMENT_REQUIRED);
  }
}

/** Simulates a payment provider. */
@Injectable()
export class PaymentService {
  /** Charges a purchase. A real provider uses the id as its idempotency key, and may decline. */
  async charge(_purchaseId: string): Promise<void> {
    await setTimeout(LATENCY_MS);
  }
}
