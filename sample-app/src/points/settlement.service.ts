import { Injectable } from '@nestjs/common';
import { DistributedLock, LockService } from 'nestjs-distributed-lock';
import { AccountRepository } from './account.repository.js';
import { PartnerService } from './partner.service.js';

/** Changes all points of an account for one voucher. The partner that makes it is slow at times. */
@Injectable()
export class SettlementService {
  constructor(
    private readonly accounts: AccountRepository,
    private readonly partner: PartnerService,
    private readonly locks: LockService,
  ) {}

  /** The lock ends after a second, whether the work is done or not. The next one then works beside it. */
  @DistributedLock('account:<account>', { ttl: '1s', renew: false })
  async settleWithFixedTtl(account: string): Promise<void> {
    const points = await this.prepareVoucher(account);
    if (points > 0) await this.accounts.exchange(account, points);
  }

  /** The lock is renewed while the work goes on, however long that takes. But a process that is paused renews nothing. */
  @DistributedLock('account:<account>')
  async settle(account: string): Promise<void> {
    const points = await this.prepareVoucher(account);
    if (points > 0) await this.accounts.exchange(account, points);
  }

  /** Claims the account when reading it. Once the next holder has done the same, the database refuses this holder's write. */
  @DistributedLock('account:<account>')
  async settleFenced(account: string): Promise<void> {
    const lock = this.locks.current()!;
    const points = await this.accounts.claimPoints(account, lock);
    if (points <= 0) return;
    await this.partner.prepareVoucher(account, points);
    await this.accounts.exchangeFenced(account, points, lock);
  }

  private async prepareVoucher(account: string): Promise<number> {
    const points = await this.accounts.points(account);
    if (points > 0) await this.partner.prepareVoucher(account, points);
    return points;
  }
}
