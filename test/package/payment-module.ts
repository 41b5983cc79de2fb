/** Returns the source of a module with an idempotent payment callback, whose guard admits everybody or nobody. */
export function paymentModule(redisUrl: string, { isSigned }: { readonly isSigned: boolean }): string {
  return `
import { Body, Controller, Module, Post, UseGuards } from '@nestjs/common';
import { IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { redisRecords } from 'nestjs-distributed-lock/redis';

class SignatureGuard {
  canActivate = () => ${isSigned};
}

@Controller('payments')
export class PaymentController {
  @Post()
  @UseGuards(SignatureGuard)
  @Idempotent('payment:<event.id>', { webhook: true, retain: '7d' })
  async onPaid(@Body() event: { id: string }) {
    return { event: event.id, shipment: crypto.randomUUID() };
  }
}

@Module({
  imports: [IdempotencyModule.forRoot({ records: redisRecords({ url: '${redisUrl}' }) })],
  controllers: [PaymentController],
})
export class PaymentModule {}
`;
}
