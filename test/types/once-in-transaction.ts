import { onceInTransaction } from 'nestjs-distributed-lock/transaction';
import type { EntityManager, UpdateResult } from 'typeorm';

export async function results(manager: EntityManager): Promise<unknown[]> {
  const update = (): Promise<UpdateResult> => manager.update('orders', 7, { paid: true });

  const plain = await onceInTransaction(manager, 'k', async () => ({ shipped: true, at: [new Date()] }));
  await onceInTransaction(manager, 'k', undefined, update);
  const shipped: boolean = plain.result.shipped;

  const { first, result } = await onceInTransaction(manager, 'k', update);
  // @ts-expect-error -- a repeated call does not receive a class instance
  const unchecked: UpdateResult = result;
  const checked: UpdateResult | null = first ? result : null;

  const converted = await onceInTransaction(
    manager,
    'k',
    {
      serialize: ({ affected }) => affected,
      deserialize: (affected: number) => ({ affected, raw: [], generatedMaps: [] }),
    },
    update,
  );
  const rebuilt: UpdateResult = converted.result;

  return [shipped, unchecked, checked, rebuilt];
}
