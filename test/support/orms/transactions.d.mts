export type IsolationLevel = 'READ COMMITTED' | 'REPEATABLE READ' | 'SERIALIZABLE';

export interface Orm {
  transaction<T>(db: unknown, level: IsolationLevel | undefined, body: (tx: object) => Promise<T>): Promise<T>;
  readonly savepoint?: <T>(db: unknown, tx: object, body: (tx: object) => Promise<T>) => Promise<T>;
  /** Begins a transaction that the caller commits. */
  readonly begin?: (db: unknown, level?: IsolationLevel) => Promise<{ tx: object; commit(): Promise<unknown> }>;
  query(tx: object, text: string): Promise<Record<string, unknown>[]>;
}

export const ORMS: Readonly<Record<string, Orm>>;
/** Returns those names of `LIBRARIES` that stand for an ORM. */
export function ormsAmong(names: readonly string[]): { name: string; orm: Orm }[];
