import { Body, Controller, HttpCode, Post, UseGuards } from '@nestjs/common';
import { NoticeDto, type Outcome } from './notice.dto.js';
import { PaymentCallbackService } from './payment-callback.service.js';
import { SignatureGuard } from './signature.guard.js';

@Controller('payment-callback')
export class PaymentCallbackController {
  constructor(private readonly callbacks: PaymentCallbackService) {}

  @Post()
  @HttpCode(200)
  @UseGuards(SignatureGuard)
  async onPaid(@Body() notice: NoticeDto): Promise<{ outcome: Outcome }> {
    return { outcome: await this.callbacks.onPaid(notice) };
  }
}
