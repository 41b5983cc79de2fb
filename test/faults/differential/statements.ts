// Sends the same random statements without the package and with it. FAULT_SEED selects other sequences.
import { expect, it } from '@jest/globals';
import { faultSeed, SeededRandom } from '../../support/workers/seeded-random.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config, Use } from './statements.worker.js';

const SEQUENCES = 600;

const BEGINS = {
  postgres: ['BEGIN', 'start transaction', 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'BEGIN; SELECT 1', 'begin work'],
  mysql: ['BEGIN', 'start transaction', 'START TRANSACTION WITH CONSISTENT SNAPSHOT', 'BEGIN; DO 1', 'begin work'],
};

const COMMON = [
  ...['COMMIT', 'commit work', 'ROLLBACK', 'COMMIT AND CHAIN', 'ROLLBACK AND NO CHAIN', 'SELECT 1; COMMIT'],
  ...['SAVEPOINT one', 'ROLLBACK TO SAVEPOINT one', 'RELEASE SAVEPOINT one', 'COMMIT; BEGIN', 'SELECT 1; BEGIN'],
  ...['INSERT INTO item VALUES (%d)', 'INSERT INTO item VALUES (%d)', 'SELECT id FROM item ORDER BY id'],
  ...['SET TRANSACTION ISOLATION LEVEL READ COMMITTED', "SELECT '; BEGIN', 'it''s; COMMIT'"],
  // Errors, before and after the parts that their text promises.
  ...['SELECT * FROM absent', 'SELECT * FROM absent; COMMIT', 'SELECT * FROM absent; BEGIN', 'BEGIN nonsense'],
  ...['COMMIT nonsense', 'CREATE TABLE item (id INT)'],
];

const OWN = {
  postgres: ['END', 'ABORT', 'SELECT $x$; BEGIN$x$', "SELECT E'\\'; BEGIN'", '/* a /* nested */ ; BEGIN */ SELECT 1'],
  mysql: [
    ...['CALL begin_transaction()', '/*! COMMIT */', '/*!999999 BEGIN */', '/*!40101 START TRANSACTION */'],
    ...['SET autocommit = 0', 'SET autocommit = 1', 'SET completion_type = 1', 'DROP TABLE IF EXISTS absent'],
    ...["SELECT '\\'; BEGIN'", 'SELECT 1 # ; BEGIN', 'SELECT 1--1; COMMIT'],
  ],
};

const COMMENTS = [
  '%s',
  '%s',
  '%s;',
  "%s; /*traceparent='00-1',select='1'*/",
  '/* begin; */ /**/ %s',
  '-- commit\n%s -- ;',
];

function sequenceOf(random: SeededRandom, dialect: Config['dialect']): Use[] {
  const typed = (text: string) =>
    random
      .pick(text.includes('#') ? ['%s'] : COMMENTS)
      .replace('%s', () => text)
      .replace('%d', String(Math.floor(random.between(0, 4))));
  const some = <T>(most: number, create: () => T) => Array.from({ length: random.between(1, most + 1) }, create);
  const begin = () => typed(random.pick(BEGINS[dialect]));
  const any = () => (random.next() < 0.2 ? begin() : typed(random.pick([...COMMON, ...OWN[dialect]])));
  const style = () => random.pick(['awaited', 'awaited', 'queued', 'emitter'] as const);
  return some(3, (): Use[] => {
    const use = { statements: some(4, any), style: style(), isLocked: false };
    if (random.next() > 0.3) return [use];
    // A locked call abandons its transaction, and the pool's next user begins another.
    const abandoned = { statements: [begin(), typed('INSERT INTO item VALUES (%d)')], style: style(), isLocked: true };
    const ended = { statements: ['ROLLBACK AND NO CHAIN'], style: 'awaited', isLocked: false } as const;
    return [ended, abandoned, { ...use, statements: [begin(), ...use.statements] }];
  }).flat();
}

/** @param createDatabase returns the URL of a new database with the table `item` */
export function randomStatements(dialect: Config['dialect'], createDatabase: (name: string) => Promise<string>): void {
  it('statements without a lock get the same results, and our view of the connection is that of the server', async () => {
    const urls = [await createDatabase('plain'), await createDatabase('watched')];
    const launch = (url: string, index: number) =>
      WorkerProcess.launch<Commands>(
        'test/faults/differential/statements.worker.ts',
        { dialect, url, hasPackage: index === 1 } satisfies Config,
        // pg deprecates a query that is sent behind another.
        ['--no-deprecation'],
      );
    const workers = await Promise.all(urls.map(launch));
    try {
      const [random, states] = [new SeededRandom(faultSeed()), new Set<boolean>()];
      for (let count = 0; count < SEQUENCES; count += 1) {
        const uses = sequenceOf(random, dialect);
        const [without, ours] = await Promise.all(workers.map(({ remote }) => remote.run(uses)));
        const { isOpenOnServer, results } = without!;
        // An error of MySQL does not say whether its statement has begun a transaction. The next reply does.
        const isUntold = dialect === 'mysql' && /^ER_/.test(String((results.at(-2) as unknown[]).at(-1)));
        const refusals = [isOpenOnServer && isUntold ? expect.any(Boolean) : isOpenOnServer, isOpenOnServer];
        expect({ uses, ...ours }).toEqual({ uses, results, isOpenOnServer, refusals });
        states.add(isOpenOnServer);
      }
      expect(states.size).toBe(2);
    } finally {
      await Promise.all(workers.map((worker) => worker.kill()));
    }
  }, 240_000);
}
