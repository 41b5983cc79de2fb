import { statementsOf, type ServerDialect, type SqlStatement } from './sql-statements.js';

/** What a statement does to its transaction. Only `work` can read, write or take a snapshot. */
export interface Step {
  readonly kind: 'work' | 'control' | 'begin' | 'commit' | 'rollback' | 'rollback-to-savepoint';
  /** The isolation level that it sets for one transaction. */
  readonly level?: string | undefined;
  /** Whether a begin takes over the level of the transaction before it, as with `COMMIT AND CHAIN`. */
  readonly chains?: boolean;
  /** Whether it may begin or end a transaction in a way that its kind does not show. */
  readonly isOpaque?: boolean;
}

export const WORK: readonly Step[] = [{ kind: 'work' }];

const OPAQUE_WORK: readonly Step[] = [{ kind: 'work', isOpaque: true }];

const PLAIN_WORK = /^\s*(?:select|insert|update|delete|with)\b/i;
/** `BEGIN NOT ATOMIC` opens a block of MariaDB. */
const BEGIN = /^(?:begin(?!\s+not\b)|start\s+transaction)\b/i;
const END = { postgres: /^(?:(commit|end)|rollback|abort)\b/i, mysql: /^(?:(commit)|rollback)\b/i };
const TO_SAVEPOINT = /^rollback\s+(?:\w+\s+)?to\b/i;
const CHAIN = /\band\s+chain\b/i;
const CONTROL = /^(?:(?:set(?!\s+statement\b)|show|savepoint|release)\b|do 0$)/i;
/** Runs statements that its text does not show, or begins a transaction of another kind. */
const OPAQUE = /^(?:set\s+statement\b.*\bfor\s+)?(?:call|execute|begin|start|commit|rollback|xa)\b/is;
const READS = /\b(?:select|snapshot)\b/i;
const LEVEL = /^(?:begin|start|set\s+transaction)\b.*?\bisolation\s+level\s+(\w+(?:\s+(?:read|\w*committed))?)/is;

/** Classifies a query, which can have several statements. Unknown ones count as work. */
export function stepsOf(sql: unknown, dialect: ServerDialect): readonly Step[] {
  if (typeof sql !== 'string' || isOnePlainStatement(sql, dialect)) return WORK;
  const statements = statementsOf(sql, dialect);
  const steps = statements.flatMap((statement) => stepsOfStatement(statement, dialect));
  // An error skips the statements after it.
  return statements.length > 1 ? steps.map((step) => ({ ...step, isOpaque: true })) : steps;
}

/** Whether a query only reads and writes rows, so that it cannot end a transaction by itself. */
export const isDataQuery = (sql: string, dialect: ServerDialect): boolean =>
  statementsOf(sql, dialect).every(({ text }) => PLAIN_WORK.test(text));

/** Spares most queries the scan. */
function isOnePlainStatement(sql: string, dialect: ServerDialect): boolean {
  if (!PLAIN_WORK.test(sql)) return false;
  const semicolon = sql.indexOf(';');
  if (semicolon < 0) return true;
  const rest = sql.slice(semicolon + 1);
  return !rest.includes(';') && statementsOf(rest, dialect).length === 0;
}

function stepsOfStatement({ text, isConditional }: SqlStatement, dialect: ServerDialect): readonly Step[] {
  if (TO_SAVEPOINT.test(text)) return [{ kind: 'rollback-to-savepoint' }];
  const end = END[dialect].exec(text);
  if (end !== null) {
    const ending: Step = { kind: end[1] ? 'commit' : 'rollback' };
    return CHAIN.test(text) ? [ending, { kind: 'begin', chains: true }] : [ending];
  }
  const kind = BEGIN.test(text) ? 'begin' : CONTROL.test(text) ? 'control' : undefined;
  if (kind === undefined) return OPAQUE.test(text) ? OPAQUE_WORK : WORK;
  const step: Step = { kind, level: isConditional ? undefined : LEVEL.exec(text)?.[1] };
  return READS.test(text) ? [step, ...WORK] : [step];
}
