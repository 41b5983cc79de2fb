/** The same lock with each library that docs/guides/migrating.md names, and with this package. */
export const SAMPLES: Readonly<Record<string, { readonly before: string; readonly after: string }>> = {
  'your own `SET NX` lock': {
    before: `
if (!(await redis.set('lock:order:7', '1', 'PX', 30_000, 'NX'))) throw new ConflictException();
try {
  await this.shop.charge('7');
} finally {
  await redis.del('lock:order:7');
}`,
    after: `
await this.locks.withLock('order:7', { wait: 0 }, async () => {
  await this.shop.charge('7');
});`,
  },
  redlock: {
    before: `
const redlock = new Redlock([redis]);
const lock = await redlock.acquire(['order:7'], 30_000); // version 4: redlock.lock('order:7', 30_000)
try {
  await this.shop.charge('7');
} finally {
  await lock.release();
}`,
    after: `
await this.locks.withLock('order:7', async () => {
  await this.shop.charge('7');
});`,
  },
  'redis-semaphore': {
    before: `
const mutex = new Mutex(redis, 'order:7');
await mutex.acquire();
try {
  await this.shop.charge('7');
} finally {
  await mutex.release();
}`,
    after: `
await this.locks.withLock('order:7', async () => {
  await this.shop.charge('7');
});`,
  },
  murlock: {
    before: `
@MurLock(5000, 'orderId')
async pay(orderId: string) {
  await this.shop.charge(orderId);
}`,
    after: `
@DistributedLock('order:<orderId>')
async pay(orderId: string) {
  await this.shop.charge(orderId);
}`,
  },
  'nestjs-simple-redis-lock': {
    before: `
@Injectable()
export class OrderService {
  constructor(protected readonly lockService: RedisLockService, private readonly shop: Shop) {}

  @RedisLock((_: unknown, orderId: string) => \`order:\${orderId}\`)
  async pay(orderId: string) {
    await this.shop.charge(orderId);
  }
}`,
    after: `
@Injectable()
export class OrderService {
  constructor(private readonly shop: Shop) {}

  @DistributedLock('order:<orderId>')
  async pay(orderId: string) {
    await this.shop.charge(orderId);
  }
}`,
  },
};
