import { mysqlConformance } from '../support/stores/mysql-conformance.js';

await mysqlConformance();
