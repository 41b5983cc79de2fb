import { Matches } from 'class-validator';

/** A name becomes part of a lock key, so it is validated before a service receives it. */
export const IsAccountName = (): PropertyDecorator => Matches(/^[\w-]{1,64}$/);

export class AccountDto {
  @IsAccountName()
  readonly account!: string;
}
