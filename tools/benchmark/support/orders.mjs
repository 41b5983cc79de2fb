import { Injectable } from '@nestjs/common';
import { DistributedLock } from 'nestjs-distributed-lock';

/** A method, and the same one under a lock. */
export class Orders {
  async plain(orderId) {
    return orderId;
  }

  async locked(orderId) {
    return orderId;
  }
}
// What TypeScript makes of `@Injectable()` and `@DistributedLock('order:<orderId>')`.
const descriptor = Object.getOwnPropertyDescriptor(Orders.prototype, 'locked');
DistributedLock('order:<orderId>')(Orders.prototype, 'locked', descriptor);
Object.defineProperty(Orders.prototype, 'locked', descriptor);
Injectable()(Orders);
