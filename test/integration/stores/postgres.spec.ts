import { postgresConformance } from './postgres-conformance.js';

await postgresConformance();
