import { Body, ConflictException, Controller, Param, Post } from '@nestjs/common';
import { sql } from 'kysely';
import { DistributedLock, lockKey, LockService } from 'nestjs-distributed-lock';
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { Database } from '../../../../sample-app/src/database/database.js';
import { AccountRepository } from '../../../../sample-app/src/points/account.repository.js';
import { PartnerService } from '../../../../sample-app/src/points/partner.service.js';
import { TransferDto } from '../../../../sample-app/src/points/transfer.dto.js';

const checkForFraud = (): Promise<void> => setTimeout(5);

@Controller('points')
export class FlawedPointsController {
  constructor(
    private readonly accounts: AccountRepository,
    private readonly partner: PartnerService,
    private readonly db: Database,
    private readonly locks: LockService,
  ) {}

  /** Loses updates: of two concurrent transfers, the second overwrites the first. */
  @Post('transfers/unprotected')
  async transferUnprotected(@Body() transfer: TransferDto): Promise<void> {
    const { from, to, points } = transfer;
    const source = await this.accounts.points(from);
    const target = await this.accounts.points(to);
    if (source < points) throw new ConflictException(`${from} has fewer than ${points} points`);
    await checkForFraud();
    await this.accounts.write({ [from]: source - points, [to]: target + points }, transfer);
  }

  /** Deadlocks: opposite transfers each hold the lock that the other waits for. */
  @Post('transfers/one-by-one')
  async transferOneByOne(@Body() transfer: TransferDto): Promise<void> {
    // The timeout ends the deadlock.
    const wait = '500ms';
    await this.locks.withLock(lockKey`account:${transfer.from}`, { wait }, async () => {
      await checkForFraud();
      await this.locks.withLock(lockKey`account:${transfer.to}`, { wait }, () => this.transferUnprotected(transfer));
    });
  }

  /** The lease expires after one second, even if the work is still in progress. */
  @Post('settlements/fixed-ttl/:account')
  @DistributedLock('account:<account>', { ttl: '1s', renew: false, onLost: 'report' })
  async settleWithFixedTtl(@Param('account') account: string): Promise<void> {
    await this.settleUnfenced(account);
  }

  /** The lease is renewed while the work is in progress, but a paused process cannot renew it. */
  @Post('settlements/renewed/:account')
  @DistributedLock('account:<account>', { onLost: 'report' })
  async settleWithRenewal(@Param('account') account: string): Promise<void> {
    await this.settleUnfenced(account);
  }

  /** Without `onLost: 'report'`, only a loss that is not yet known at the commit would let this write through. */
  private async settleUnfenced(account: string): Promise<void> {
    const points = await this.accounts.points(account);
    if (points <= 0) return;
    await this.partner.prepareVoucher(account, points);
    await this.db.transaction().execute(async (tx) => {
      await sql`UPDATE account SET points = 0 WHERE id = ${account}`.execute(tx);
      await sql`INSERT INTO voucher (id, account, points) VALUES (${randomUUID()}, ${account}, ${points})`.execute(tx);
    });
  }
}
