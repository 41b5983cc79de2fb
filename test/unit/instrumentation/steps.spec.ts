import { describe, expect, it } from '@jest/globals';
import { stepsOf } from '../../../lib/instrumentation/transactions/steps.js';

const summary = (sql: string, dialect: 'postgres' | 'mysql'): string =>
  stepsOf(sql, dialect)
    .map(({ kind, level }) => (level ? `${kind}:${level}` : kind))
    .join(' ');

describe.each(['postgres', 'mysql'] as const)('a query on %s', (dialect) => {
  it.each([
    ["BEGIN; /*traceparent='00-1',select='1'*/", 'begin'],
    ['/* one */ /* two */ -- three\n start/**/transaction;;', 'begin'],
    ['COMMIT /* and chain */ -- to\n', 'commit'],
    ['ROLLBACK /* to */ AND NO CHAIN', 'rollback'],
    ['COMMIT AND CHAIN', 'commit begin'],
    ['ROLLBACK WORK TO SAVEPOINT a', 'rollback-to-savepoint'],
    ['SET TRANSACTION /* x */ ISOLATION LEVEL READ COMMITTED; BEGIN', 'control:READ COMMITTED begin'],
    ['BEGIN /* ISOLATION LEVEL READ COMMITTED */', 'begin'],
    ["SET application_name = 'select; commit'", 'control'],
    ['SET @a = (SELECT 1)', 'control work'],
    ["UPDATE a SET b = 'it''s; COMMIT'; COMMIT", 'work commit'],
    ['SELECT "; BEGIN"', 'work'],
    ['DO 0 /* a mark */', 'control'],
    ['/* BEGIN', ''],
    ["SELECT '; BEGIN", 'work'],
  ])('%j is %j', (sql, expected) => {
    expect(summary(sql, dialect)).toBe(expected);
  });

  it.each(["'a''b',", "'\\\\',", '/* */', ' ', '\\', '$', '/*'])('can have %j a million times', (part) => {
    expect(summary(`BEGIN; INSERT ${part.repeat(1_000_000)}`, dialect)).toBe('begin work');
  });
});

it.each<['postgres' | 'mysql', string, string]>([
  ['postgres', '/* a /* b */ ; COMMIT */ END', 'commit'],
  ['postgres', "SELECT '\\'; COMMIT", 'work commit'],
  ['postgres', "SELECT e'\\'; COMMIT'", 'work'],
  ['postgres', 'DO $body$ BEGIN; COMMIT; $$ END $body$', 'work'],
  ['postgres', 'SELECT a$b$, $1 # 2; ABORT', 'work rollback'],
  ['postgres', '/*! COMMIT */', ''],
  ['mysql', '/* a /* b */ COMMIT # ; BEGIN', 'commit'],
  ['mysql', "SELECT '\\'; COMMIT', `;BEGIN`", 'work'],
  ['mysql', 'SELECT 1--1; COMMIT', 'work commit'],
  ['mysql', 'START TRANSACTION /*!40100 WITH CONSISTENT SNAPSHOT */', 'begin work'],
  ['mysql', '/*M! COMMIT */', 'commit'],
  ['mysql', '/*!999999 SET TRANSACTION ISOLATION LEVEL READ COMMITTED */', 'control'],
  ['mysql', 'BEGIN NOT ATOMIC DO 1; END', 'work work'],
  ['mysql', 'SET STATEMENT max_statement_time = 1 FOR DELETE FROM a', 'work'],
])('on %s, %j is %j', (dialect, sql, expected) => {
  expect(summary(sql, dialect)).toBe(expected);
});

it.each([
  ['/* a */ CALL restart()', true],
  ['/*! EXECUTE prepared */', true],
  ['SET STATEMENT max_statement_time = 1 FOR CALL restart()', true],
  ['DO 1; DO 2', true],
  ['SET STATEMENT max_statement_time = 1 FOR INSERT INTO a VALUES (1)', false],
  ["SELECT start FROM a WHERE b = 'call'; /* a */", false],
])('%j is opaque: %s', (sql, isOpaque) => {
  expect(stepsOf(sql, 'mysql').some((step) => step.isOpaque)).toBe(isOpaque);
});
