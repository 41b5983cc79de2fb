import { Length } from 'class-validator';

/** The payment provider's notification of a paid order. It is delivered at least once, possibly concurrently. */
export class NoticeDto {
  /** The same for every redelivery. */
  @Length(1, 64)
  readonly id!: string;

  @Length(1, 64)
  readonly orderId!: string;
}

/** The result of a notice: `shipped`, or the reason why there was nothing to do. */
export type Outcome = 'shipped' | 'already shipped' | 'duplicate notice' | 'refused by the constraint';
