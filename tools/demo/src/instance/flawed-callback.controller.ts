import { Body, Controller, Post } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';
import { AddressService } from '../../../../sample-app/src/payment-callback/address.service.js';
import { NoticeDto, type Outcome } from '../../../../sample-app/src/payment-callback/notice.dto.js';
import { ShipmentRepository } from '../../../../sample-app/src/payment-callback/shipment.repository.js';

@Controller('payment-callback')
export class FlawedCallbackController {
  constructor(
    private readonly shipments: ShipmentRepository,
    private readonly addresses: AddressService,
  ) {}

  /** Ships the order several times, unless the table has its unique constraint. */
  @Post('unprotected')
  async onPaidUnprotected(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    if (await this.shipments.exists(notice.orderId)) return { outcome: 'already shipped' };
    await this.addresses.check(notice.orderId);
    return { outcome: await this.shipments.add(notice) };
  }

  /** Notices run concurrently. The idempotency record and the constraint reject the duplicates. */
  @Post('without-lock')
  async onPaidWithoutLock(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    if (await this.shipments.exists(notice.orderId)) return { outcome: 'already shipped' };
    await this.addresses.check(notice.orderId);
    return { outcome: await this.shipments.addOnce(notice) };
  }

  @Post('without-record')
  @DistributedLock('order:<notice.orderId>')
  async onPaidWithoutRecord(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    return this.onPaidUnprotected(notice);
  }
}
