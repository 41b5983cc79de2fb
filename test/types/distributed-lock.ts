import { applyDecorators } from '@nestjs/common';
import { DistributedLock, LockKey } from 'nestjs-distributed-lock';
import { Idempotent } from 'nestjs-distributed-lock/idempotency';
import { EMPTY, type Observable } from 'rxjs';

interface Order {
  readonly id: string;
}

export class Orders {
  @DistributedLock('order:<id>', { wait: '5s', ttl: 1000 })
  async template(id: string): Promise<string> {
    return id;
  }

  @DistributedLock(['a:<from>', 'a:<to>'], { onContended: 'skip' })
  async several(_from: string, _to: string): Promise<void> {}

  @DistributedLock((order: Order) => `order:${order.id}`)
  async keyFunction(_order: Order, _more: number): Promise<void> {}

  @DistributedLock((id: string) => [`a:${id}`, `b:${id}`], { condition: (id) => id !== '' })
  async optionalParameter(_id: string, _note?: string): Promise<void> {}

  @DistributedLock(() => 'all')
  async noArguments(_order: Order): Promise<void> {}

  @DistributedLock('feed')
  stream(): Observable<string> {
    return EMPTY;
  }

  @DistributedLock('feed')
  async *iterate(): AsyncGenerator<string> {}

  // @ts-expect-error its callers would not await it, so contention would be an unhandled rejection
  @DistributedLock('job')
  job(): void {}

  // @ts-expect-error likewise for a conflict
  @Idempotent('once')
  once(): void {}

  @Idempotent('generic:<0>')
  async genericOnce<T>(value: T): Promise<T> {
    return value;
  }

  @Idempotent('untyped')
  @DistributedLock('untyped')
  untyped(): ReturnType<typeof JSON.parse> {}

  @DistributedLock('generic:<key>')
  async generic<T>(_key: string, value: T): Promise<T> {
    return value;
  }

  @DistributedLock('order:<id>')
  async marked(@LockKey('id') _a: string): Promise<void> {}

  // @ts-expect-error the key function takes a number, the method gets a string
  @DistributedLock((id: number) => `order:${id}`)
  async wrongType(_id: string): Promise<void> {}

  // @ts-expect-error the key function takes two arguments, the method only gets one
  @DistributedLock((id: string, line: number) => `order:${id}:${line}`)
  async tooFew(_id: string): Promise<void> {}

  // @ts-expect-error the key function may get undefined
  @DistributedLock((id: string) => `order:${id.length}`)
  async maybe(_id?: string): Promise<void> {}

  // @ts-expect-error a key is text
  @DistributedLock((id: number) => id)
  async notText(_id: number): Promise<void> {}

  // @ts-expect-error a locked method cannot answer at once
  @DistributedLock('sync')
  sync(): string {
    return '';
  }

  // @ts-expect-error with skip a call may return undefined
  @DistributedLock('skipped', { onContended: 'skip' })
  async skipped(): Promise<number> {
    return 1;
  }

  @DistributedLock('skipped', { onContended: 'skip' })
  async skippable(): Promise<number | undefined> {
    return 1;
  }

  @DistributedLock('told', { onContended: ({ context }, id: string) => `${String(context)} ${id}` })
  async told(_id: string, _more?: number): Promise<string> {
    return '';
  }

  // @ts-expect-error the function takes a number, the method gets a string
  @DistributedLock('told', { onContended: (_, id: number) => id })
  async toldWrong(_id: string): Promise<string> {
    return '';
  }

  // @ts-expect-error there is no such option
  @DistributedLock('typo', { timeout: 5 })
  async typo(): Promise<void> {}

  // @ts-expect-error there is no such unit
  @DistributedLock('unit', { onContended: 'ignore' })
  async policy(): Promise<void> {}
}

applyDecorators(Idempotent('composed'), DistributedLock('composed'));
applyDecorators(DistributedLock((order: Order) => `order:${order.id}`, { onContended: 'skip' }));
export const OrderLock = (): MethodDecorator => DistributedLock('order:<id>');
