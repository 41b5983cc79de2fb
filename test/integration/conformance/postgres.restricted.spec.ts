import { afterAll } from '@jest/globals';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { recordConformance } from '../../../lib/testing/index.js';
import { hostedPostgres, printedSchema } from '../../support/stores/hosted-sql.js';
import { postgresConformance } from '../../support/stores/postgres-conformance.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';

// The contract with a password, TLS and no privileges other than those that the command-line tool grants.
const hosted = await hostedPostgres();
afterAll(() => hosted.stop());

await postgresConformance(hosted);

await hosted.migrate(await printedSchema('postgres', '--feature', 'records', '--grant', 'app'));
recordConformance('postgres, restricted', {
  createStore: () => postgresRecords({ connection: hosted.urlOf('app'), ...TIMEOUTS }),
});
