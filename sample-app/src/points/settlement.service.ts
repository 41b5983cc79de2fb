import { Injectable } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestjs-distributed-lock';
import { AccountRepository } from './account.repository.js';
import { PartnerService } from './partner.service.js';

/** Exchanges all points of an account for one voucher. */
@Injectable()
export class SettlementService {
  constructor(
    private readonly accounts: AccountRepository,
    private readonly partner: PartnerService,
    private readonly locks: LockService,
  ) {}

  /**
   * The lease is renewed for as long as the partner takes. If this process is paused and the lease expires anyway,
   * the fencing token makes the database reject its late write.
   */
  @DistributedLock('account:<account>')
  async settle(account: string): Promise<void> {
    const lock = this.locks.current()!;
    const points = await this.accounts.readPointsFenced(account, lock);
    if (points <= 0) return;
    await this.partner.prepareVoucher(account, points);
    await this.accounts.exchange(account, points, lock);
  }
}
