import { statementsOf, type ServerDialect, type SqlStatement } from './sql-statements.js';

/** What a statement does to its transaction. Only `work` can read, write or take a snapshot. */
export interface Step {
  readonly kind: 'work' | 'control' | 'begin' | 'commit' | 'rollback';
  /** The isolation level that it sets for one transaction. */
  readonly level?: string | undefined;
  /** Whether a begin takes over the level of the transaction before it, as with `COMMIT AND CHAIN`. */
  readonly chains?: boolean;
}

export const WORK: readonly Step[] = [{ kind: 'work' }];

const PLAIN_WORK = /^\s*(?:select|insert|update|delete|with)\b/i;
/** `BEGIN NOT ATOMIC` opens a block of MariaDB. */
const BEGIN = /^(?:begin(?!\s+not\b)|start\s+transaction)\b/i;
const END = { postgres: /^(?:(commit|end)|rollback|abort)\b/i, mysql: /^(?:(commit)|rollback)\b/i };
const TO_SAVEPOINT = /^rollback\s+(?:\w+\s+)?to\b/i;
const CHAIN = /\band\s+chain\b/i;
const CONTROL = /^(?:(?:set(?!\s+statement\b)|show|savepoint|release)\b|do 0$)/i;
const READS = /\b(?:select|snapshot)\b/i;
const LEVEL = /^(?:begin|start|set\s+transaction)\b.*?\bisolation\s+level\s+(\w+(?:\s+(?:read|\w*committed))?)/is;

/** Classifies a query, which can have several statements. Unknown ones count as work. */
export function stepsOf(sql: unknown, dialect: ServerDialect): readonly Step[] {
  if (typeof sql !== 'string' || isOnePlainStatement(sql)) return WORK;
  return statementsOf(sql, dialect).flatMap((statement) => stepsOfStatement(statement, dialect));
}

/** Spares most queries the scan. */
function isOnePlainStatement(sql: string): boolean {
  if (!PLAIN_WORK.test(sql)) return false;
  const semicolon = sql.indexOf(';');
  return semicolon < 0 || semicolon === sql.trimEnd().length - 1;
}

function stepsOfStatement({ text, isConditional }: SqlStatement, dialect: ServerDialect): readonly Step[] {
  if (TO_SAVEPOINT.test(text)) return [{ kind: 'control' }];
  const end = END[dialect].exec(text);
  if (end !== null) {
    const ending: Step = { kind: end[1] ? 'commit' : 'rollback' };
    return CHAIN.test(text) ? [ending, { kind: 'begin', chains: true }] : [ending];
  }
  const kind = BEGIN.test(text) ? 'begin' : CONTROL.test(text) ? 'control' : undefined;
  if (kind === undefined) return WORK;
  const step: Step = { kind, level: isConditional ? undefined : LEVEL.exec(text)?.[1] };
  return READS.test(text) ? [step, ...WORK] : [step];
}
