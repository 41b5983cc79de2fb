import { Body, Controller, Get, Param, ParseUUIDPipe, Post } from '@nestjs/common';
import { FlashSaleService } from './flash-sale.service.js';

/** The client generates the purchase id and sends the same id when it retries. */
@Controller('flash-sale/:item')
export class FlashSaleController {
  constructor(private readonly sale: FlashSaleService) {}

  @Get()
  async stock(@Param('item') item: string): Promise<{ stock: number }> {
    return { stock: await this.sale.remaining(item) };
  }

  @Post('lock')
  async lock(@Param('item') item: string, @Body('id', ParseUUIDPipe) id: string): Promise<void> {
    await this.sale.requireStrategy(item, 'lock');
    await this.sale.buyLocked(item, id);
  }

  @Post('update')
  async update(@Param('item') item: string, @Body('id', ParseUUIDPipe) id: string): Promise<void> {
    await this.sale.requireStrategy(item, 'update');
    await this.sale.buyByUpdate(item, id);
  }

  @Post('buckets')
  async buckets(@Param('item') item: string, @Body('id', ParseUUIDPipe) id: string): Promise<void> {
    await this.sale.requireStrategy(item, 'buckets');
    await this.sale.buyFromBucket(item, id);
  }
}
