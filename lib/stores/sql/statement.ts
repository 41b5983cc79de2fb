/** An SQL statement, with the names of its parameters in order. */
export interface Statement {
  readonly text: string;
  readonly names: readonly string[];
}

export interface BoundStatement {
  readonly text: string;
  readonly params: readonly unknown[];
}

export interface SqlResult {
  readonly rows: readonly Readonly<Record<string, unknown>>[];
  readonly changes: number;
  /** MySQL and MariaDB: the auto-increment value or `LAST_INSERT_ID(…)` of the statement. */
  readonly insertId?: bigint | undefined;
}

export type RunSql = (text: string, params: readonly unknown[]) => Promise<SqlResult>;

/** `dollar` numbers each name once (`$1`), and `question` has a `?` for each use. */
type ParameterStyle = 'dollar' | 'question';

/** Replaces each `@name` with the driver's placeholder. MySQL's `@@variable` is left unchanged. */
export function statement(style: ParameterStyle, text: string): Statement {
  const names: string[] = [];
  const replaced = text.replaceAll(/(?<!@)@([a-zA-Z]+)/g, (_, name: string) => {
    if (style === 'question') {
      names.push(name);
      return '?';
    }
    if (!names.includes(name)) names.push(name);
    return `$${names.indexOf(name) + 1}`;
  });
  return { text: replaced.replaceAll(/\s+/g, ' ').trim(), names };
}

export function parameters({ names }: Statement, values: Readonly<Record<string, unknown>>): unknown[] {
  return names.map((name) => values[name]);
}

export function bind(statement: Statement, values: Readonly<Record<string, unknown>>): BoundStatement {
  return { text: statement.text, params: parameters(statement, values) };
}
