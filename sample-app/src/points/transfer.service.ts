import { BadRequestException, ConflictException, Injectable } from '@nestjs/common';
import { lockKey, LockService } from 'nestjs-distributed-lock';
import { setTimeout } from 'node:timers/promises';
import { AccountRepository } from './account.repository.js';
import type { TransferDto } from './transfer.dto.js';

@Injectable()
export class TransferService {
  constructor(
    private readonly accounts: AccountRepository,
    private readonly locks: LockService,
  ) {}

  /** Acquires both locks in one call, which sorts the keys, so that opposite transfers cannot deadlock. */
  async transfer(transfer: TransferDto): Promise<void> {
    const { id, from, to, points } = transfer;
    if (from === to) throw new BadRequestException('from and to must be different accounts');
    await this.locks.withLock([lockKey`account:${from}`, lockKey`account:${to}`], async (lock) => {
      const earlier = await this.accounts.findTransfer(from, id);
      if (earlier?.to === to && earlier.points === points) return;
      if (earlier) throw new ConflictException(`${from} has already used the id ${id} for another transfer`);
      const source = await this.accounts.points(from);
      const target = await this.accounts.points(to);
      if (source < points) throw new ConflictException(`${from} has fewer than ${points} points`);
      await this.checkForFraud();
      // A pause after this check can still outlast the lease. SettlementService shows the fence that covers it.
      lock.throwIfLost();
      await this.accounts.write({ [from]: source - points, [to]: target + points }, transfer);
    });
  }

  /** Simulates a call to a remote service. */
  private async checkForFraud(): Promise<void> {
    await setTimeout(5);
  }
}
