import { Body, Controller, Get, Param, Post } from '@nestjs/common';
import { AccountDto } from './account.dto.js';
import { AccountRepository } from './account.repository.js';
import { SettlementService } from './settlement.service.js';
import { TransferDto } from './transfer.dto.js';
import { TransferService } from './transfer.service.js';

@Controller('points')
export class PointsController {
  constructor(
    private readonly accounts: AccountRepository,
    private readonly transfers: TransferService,
    private readonly settlements: SettlementService,
  ) {}

  @Get('accounts/:account')
  async balance(@Param() { account }: AccountDto): Promise<{ points: number }> {
    return { points: await this.accounts.points(account) };
  }

  @Post('transfers')
  transfer(@Body() transfer: TransferDto): Promise<void> {
    return this.transfers.transfer(transfer);
  }

  @Post('settlements/:account')
  settle(@Param() { account }: AccountDto): Promise<void> {
    return this.settlements.settle(account);
  }
}
