import { mysqlConformance } from './mysql-conformance.js';

await mysqlConformance();
