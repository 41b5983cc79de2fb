import { methodsMissing, optionError, type Rule } from '../../core/options/index.js';

/** An initialized TypeORM `DataSource` or a Drizzle database. The store copies the settings of its pool or database. */
export type PoolOwner = { readonly isInitialized: boolean; readonly driver: object } | { readonly $client: unknown };

/** An object or function of unknown type. */
export type Shape = Readonly<Record<string, unknown>>;

export const isShape = (value: unknown): value is Shape =>
  (typeof value === 'object' && value !== null) || typeof value === 'function';
const has = (value: Shape, ...methods: readonly string[]): boolean => methodsMissing(value, methods).length === 0;

/** Clients whose connections the store cannot use, each with its detection and a hint for the error message. */
const OTHERS: readonly (readonly [what: string, is: (value: Shape) => boolean, hint?: string])[] = [
  ['a Knex instance', (value) => has(value, 'raw', 'queryBuilder')],
  ['a tarn pool (used by Knex)', (value) => has(value, 'acquire', 'numUsed')],
  ['a MikroORM or its EntityManager', (value) => isShape(value['em']) || has(value, 'getDriver', 'fork')],
  ['a Sequelize', (value) => isShape(value['connectionManager'])],
  ['a postgres.js client', (value) => has(value, 'unsafe', 'begin')],
  ['a Kysely instance', (value) => has(value, 'executeQuery'), 'the pool that its dialect was created with, or '],
  [
    'a Prisma client or adapter',
    (value) => has(value, '$connect') || typeof value['adapterName'] === 'string',
    'the pool that you give to its adapter (new PrismaPg(pool)), or ',
  ],
];

/**
 * Returns a rule that unwraps a {@link PoolOwner} and applies `check` to its pool. Other values are checked as they
 * are.
 *
 * @param instead the alternative that the error message suggests
 * @throws LockOptionsError when the owner is not initialized, or its connections cannot be shared
 */
export function unwrapped<T>(instead: string, check: Rule<T>): Rule<T> {
  return (given, name, place) => {
    if (!isShape(given)) return check(given, name, place);
    const other = OTHERS.find(([, is]) => is(given));
    if (other) {
      const [what, , hint = ''] = other;
      throw optionError(place, `${name} is ${what}, whose connections cannot be shared. Pass ${hint}${instead}`);
    }
    if (isShape(given['$client'])) return unwrapped(instead, check)(given['$client'], name, place);
    const { driver, isInitialized } = given;
    if (typeof isInitialized !== 'boolean' || !isShape(driver)) return check(given, name, place);
    const { master, pool, databaseConnection } = driver;
    const inside = [master, pool, databaseConnection].find(isShape);
    if (isInitialized && inside) return check(inside, name, place);
    throw optionError(
      place,
      isInitialized
        ? `${name} is a DataSource of TypeORM without a single pool. Pass ${instead}`
        : `${name} is a DataSource of TypeORM that is not initialized. ` +
            'Await its initialize() first; in Nest, inject it into the useFactory of LockModule.forRootAsync()',
    );
  };
}
