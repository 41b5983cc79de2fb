// Splits a query into its statements, as its server would. It scans, because a pattern for a whole string or comment
// can overflow the stack.

export type ServerDialect = 'postgres' | 'mysql';

export interface SqlStatement {
  /** Without its comments, and with empty quotes in place of each string and quoted name. */
  readonly text: string;
  /** Whether a part is from an executable comment of MySQL, which the server may skip. The text includes that part. */
  readonly isConditional: boolean;
}

/** What ends a statement, or opens a comment or a quote. */
const TOKENS = {
  postgres: /[;"']|--|\/\*|(?<![\p{L}\d_$])(?:e'|\$(?:[\p{L}_][\p{L}\d_]*)?\$)/giu,
  mysql: /[;"'`#]|--(?=\s|$)|\/\*(?:M?!\d*)?/g,
};
const LINE_END = { postgres: /[\n\r]/g, mysql: /\n/g };
const COMMENT_EDGE = /\/\*|\*\//g;

export function statementsOf(sql: string, dialect: ServerDialect): SqlStatement[] {
  const statements: SqlStatement[] = [];
  let [text, isConditional] = ['', false];
  for (let position = 0; position <= sql.length;) {
    const { 0: token, index } = search(TOKENS[dialect], sql, position) ?? { 0: ';', index: sql.length };
    text += sql.slice(position, index);
    position = index + token.length;
    if (token === ';') {
      if (text.trim() !== '') statements.push({ text: text.trim(), isConditional });
      [text, isConditional] = ['', false];
    } else if (token === '--' || token === '#') {
      position = search(LINE_END[dialect], sql, position)?.index ?? sql.length;
    } else if (token === '/*') {
      [text, position] = [`${text} `, endOfComment(sql, position, dialect)];
    } else if (token.startsWith('/*')) {
      [text, isConditional] = [`${text} `, true];
    } else {
      [text, position] = [`${text}''`, endOfQuote(sql, position, token, dialect)];
    }
  }
  return statements;
}

function search(pattern: RegExp, sql: string, from: number): RegExpExecArray | null {
  pattern.lastIndex = from;
  return pattern.exec(sql);
}

function endOf(closing: string, sql: string, from: number): number {
  const index = sql.indexOf(closing, from);
  return index < 0 ? sql.length : index + closing.length;
}

/** Comments nest only on PostgreSQL. */
function endOfComment(sql: string, from: number, dialect: ServerDialect): number {
  if (dialect === 'mysql') return endOf('*/', sql, from);
  let position = from;
  for (let depth = 1; depth > 0;) {
    const edge = search(COMMENT_EDGE, sql, position);
    if (edge === null) return sql.length;
    [depth, position] = [depth + (edge[0] === '/*' ? 1 : -1), edge.index + 2];
  }
  return position;
}

/** Assumes each server's default for backslashes. After another setting, the server's reply corrects a wrong split. */
function endOfQuote(sql: string, from: number, opening: string, dialect: ServerDialect): number {
  if (opening.startsWith('$')) return endOf(opening, sql, from);
  const quote = opening.slice(-1);
  const hasEscapes = dialect === 'mysql' ? quote !== '`' : opening !== quote;
  for (let position = from; position < sql.length;) {
    const end = endOf(quote, sql, position);
    let backslashes = 0;
    while (hasEscapes && sql[end - 2 - backslashes] === '\\') backslashes += 1;
    if (backslashes % 2 === 1) position = end;
    else if (sql[end] === quote) position = end + 1;
    else return end;
  }
  return sql.length;
}
