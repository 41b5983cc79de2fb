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
  lock(@Param('item') item: string, @Body('id', ParseUUIDPipe) id: string): Promise<void> {
    return this.sale.buyLocked(item, id);
  }

  @Post('update')
  update(@Param('item') item: string, @Body('id', ParseUUIDPipe) id: string): Promise<void> {
    return this.sale.buyByUpdate(item, id);
  }

  @Post('buckets')
  buckets(@Param('item') item: string, @Body('id', ParseUUIDPipe) id: string): Promise<void> {
    return this.sale.buyFromBucket(item, id);
  }
}
