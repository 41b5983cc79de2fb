// MySQL does not report a transaction's identity or level, nor in one statement whether it is open, so the driver is
// watched instead. A mark in a statement's text identifies its connection, whichever library sent it.
import { randomUUID } from 'node:crypto';

/** The transaction in which a statement was sent. */
export interface SeenTransaction {
  readonly id: string;
  /** Whether it explicitly began with a level that keeps no snapshot. The session's default is not known. */
  readonly hasNoSnapshot: boolean;
  /** Whether a later statement has ended it, or rolled back to a savepoint. */
  isInterrupted(): boolean;
  /** Always false without autocommit, where one transaction can replace another unnoticed. */
  isOpen(): boolean;
}

const MARK = /\/\* nestjs_distributed_lock [\w-]{36} \*\//;

const marks = new Map<string, SeenTransaction | undefined>();

/** Returns the reply to a statement, and its transaction if the driver is watched. `send` must append the mark. */
export async function sendMarked<T>(send: (mark: string) => Promise<T>): Promise<[T, SeenTransaction | undefined]> {
  const mark = `/* nestjs_distributed_lock ${randomUUID()} */`;
  marks.set(mark, undefined);
  try {
    return [await send(mark), marks.get(mark)];
  } finally {
    marks.delete(mark);
  }
}

/** Tells the sender of a marked statement in which transaction the driver has sent it. */
export function reportMark(sql: string, transaction: () => SeenTransaction): void {
  const mark = marks.size > 0 ? MARK.exec(sql)?.[0] : undefined;
  if (mark !== undefined && marks.has(mark)) marks.set(mark, transaction());
}
