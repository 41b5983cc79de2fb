import { Body, Controller, Post } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';
import { AddressService } from '../../../../sample-app/src/payment-callback/address.service.js';
import { NoticeDto, type Outcome } from '../../../../sample-app/src/payment-callback/notice.dto.js';
import { ShipmentRepository } from '../../../../sample-app/src/payment-callback/shipment.repository.js';
import { UnconstrainedShipmentRepository } from './unconstrained-shipment.repository.js';

@Controller('payment-callback')
export class FlawedCallbackController {
  constructor(
    private readonly shipments: ShipmentRepository,
    private readonly unconstrained: UnconstrainedShipmentRepository,
    private readonly addresses: AddressService,
  ) {}

  /** Every notice that finds no shipment adds one. */
  @Post('unprotected')
  async onPaidUnprotected(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    if (await this.unconstrained.exists(notice.orderId)) return { outcome: 'already shipped' };
    await this.addresses.check(notice.orderId);
    return { outcome: await this.unconstrained.add(notice) };
  }

  /** No lock: concurrent notices all check the address, before the record and the constraint reject them. */
  @Post('without-lock')
  async onPaidWithoutLock(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    const isShipped = await this.shipments.exists(notice.orderId);
    if (!isShipped) await this.addresses.check(notice.orderId);
    return { outcome: await this.shipments.addOnce(notice, isShipped) };
  }

  /** No record: once a shipment is cancelled, nothing shows that its notice was handled. */
  @Post('without-record')
  @DistributedLock('order:<notice.orderId>')
  async onPaidWithoutRecord(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    if (await this.shipments.exists(notice.orderId)) return { outcome: 'already shipped' };
    await this.addresses.check(notice.orderId);
    return { outcome: await this.shipments.add(notice) };
  }

  /** No constraint: a writer that takes no lock can ship the order between the read and the write. */
  @Post('without-constraint')
  @DistributedLock('order:<notice.orderId>')
  async onPaidWithoutConstraint(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    const isShipped = await this.unconstrained.exists(notice.orderId);
    if (!isShipped) await this.addresses.check(notice.orderId);
    return { outcome: await this.unconstrained.addOnce(notice, isShipped) };
  }
}
