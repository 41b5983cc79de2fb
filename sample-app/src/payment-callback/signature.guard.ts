import { Injectable, type CanActivate, type ExecutionContext, type RawBodyRequest } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import type { Request } from 'express';
import { createHmac, timingSafeEqual } from 'node:crypto';
import type { Environment } from '../environment.js';

/**
 * Admits notices that the payment provider has signed. A check inside the idempotent callback would be too late:
 * whatever that returns is recorded, so a forged notice would use up the id of the real one.
 */
@Injectable()
export class SignatureGuard implements CanActivate {
  constructor(private readonly config: ConfigService<Environment, true>) {}

  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<RawBodyRequest<Request>>();
    const secret = this.config.get('PAYMENT_SECRET', { infer: true });
    const expected = createHmac('sha256', secret)
      .update(request.rawBody ?? '')
      .digest();
    const signature = Buffer.from(request.get('x-signature') ?? '', 'hex');
    return signature.length === expected.length && timingSafeEqual(signature, expected);
  }
}
