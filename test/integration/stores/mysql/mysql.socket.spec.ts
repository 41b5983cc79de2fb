import { mysqlSocketOutages } from '../../../support/stores/mysql-conformance.js';

await mysqlSocketOutages();
