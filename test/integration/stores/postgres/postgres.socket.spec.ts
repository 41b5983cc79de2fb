import { postgresSocketOutages } from '../../../support/stores/postgres-conformance.js';

await postgresSocketOutages();
