import { locksOn } from './support.mjs';

const BUYERS = 2_000;
const STOCK = 1_000;

const buy = `
local left = tonumber(redis.call('GET', KEYS[1]))
if left < 1 then return 0 end
redis.call('SET', KEYS[1], left - 1)
return 1`;

/** A lock around a read and a write that could be one atomic operation is correct, but many times slower. */
export default async function needlessLock({ url, client }) {
  const { locks, close } = await locksOn(url);
  await client.set('stock:locked', STOCK);
  const wrong = await sell(() =>
    locks.withLock('stock', { wait: '1m' }, async () => {
      const left = Number(await client.get('stock:locked'));
      if (left < 1) return 0;
      await client.set('stock:locked', left - 1);
      return 1;
    }),
  );
  await close();
  await client.set('stock:atomic', STOCK);
  const right = await sell(() => client.eval(buy, 1, 'stock:atomic'));
  return { wrong, right };
}

async function sell(one) {
  const start = performance.now();
  const sold = await Promise.all(Array.from({ length: BUYERS }, one));
  const perSecond = Math.round(BUYERS / ((performance.now() - start) / 1_000));
  return { sold: sold.reduce((sum, each) => sum + each, 0), perSecond };
}
