import { methodsMissing, optionError, type Rule } from '../../core/options/index.js';

/** An object whose pool or database the store takes its settings from: a DataSource of TypeORM once it is initialized, or a database of Drizzle. */
export type PoolOwner = { readonly isInitialized: boolean; readonly driver: object } | { readonly $client: unknown };

/** Something of unknown make. */
export type Shape = Readonly<Record<string, unknown>>;

export const isShape = (value: unknown): value is Shape =>
  (typeof value === 'object' && value !== null) || typeof value === 'function';
const has = (value: Shape, ...methods: readonly string[]): boolean => methodsMissing(value, methods).length === 0;

/** Whose connections nobody else can use, and what else might be passed. */
const OTHERS: readonly (readonly [what: string, is: (value: Shape) => boolean, hint?: string])[] = [
  ['a Knex instance', (value) => has(value, 'raw', 'queryBuilder')],
  ['a pool of tarn, as Knex has it', (value) => has(value, 'acquire', 'numUsed')],
  ['a MikroORM or its EntityManager', (value) => isShape(value['em']) || has(value, 'getDriver', 'fork')],
  ['a Sequelize', (value) => isShape(value['connectionManager'])],
  ['a postgres.js client', (value) => has(value, 'unsafe', 'begin')],
  ['a Kysely instance', (value) => has(value, 'executeQuery'), 'the pool that its dialect was made with, or '],
  [
    'of Prisma',
    (value) => has(value, '$connect') || typeof value['adapterName'] === 'string',
    'the pool that you give to its adapter (new PrismaPg(pool)), or ',
  ],
];

/**
 * A rule for what has connections: `check` sees what an owner has inside, anything else as it is.
 *
 * @param instead what to pass instead of an owner that cannot be used
 * @throws LockOptionsError when the owner is not ready, or is one whose connections cannot be shared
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
