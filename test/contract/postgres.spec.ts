import { postgresConformance } from '../support/stores/postgres-conformance.js';

await postgresConformance();
