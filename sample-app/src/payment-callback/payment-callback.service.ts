import { Injectable } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';
import { AddressService } from './address.service.js';
import type { NoticeDto, Outcome } from './notice.dto.js';
import { ShipmentRepository } from './shipment.repository.js';

/** Three layers prevent a second shipment: a lock, an idempotency record and a unique constraint. */
@Injectable()
export class PaymentCallbackService {
  constructor(
    private readonly shipments: ShipmentRepository,
    private readonly addresses: AddressService,
  ) {}

  /** Layer 1, the lock: serializes the notices of an order, so that later ones find it shipped. */
  @DistributedLock('order:<notice.orderId>')
  async onPaid(notice: NoticeDto): Promise<Outcome> {
    const isShipped = await this.shipments.exists(notice.orderId);
    if (!isShipped) await this.addresses.check(notice.orderId);
    return this.shipments.addOnce(notice, isShipped);
  }
}
