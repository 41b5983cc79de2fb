import { afterAll } from '@jest/globals';
import { mysqlRecords } from '../../../lib/stores/sql/mysql/index.js';
import { recordConformance } from '../../../lib/testing/index.js';
import { hostedMysql, printedSchema } from '../../support/stores/hosted-sql.js';
import { mysqlConformance } from '../../support/stores/mysql-conformance.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

// The contract with a password, TLS and no privileges other than those that the command-line tool grants.
const hosted = await hostedMysql();
afterAll(() => hosted.stop());

await mysqlConformance(hosted);

await hosted.migrate(await printedSchema('mysql', '--feature', 'records', '--grant', 'app'));
recordConformance('mysql, restricted', {
  createStore: () => mysqlRecords({ connection: hosted.urlOf('app'), ...TIMEOUTS }),
  watches: false,
});
