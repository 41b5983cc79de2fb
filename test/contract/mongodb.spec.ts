import { mongodbConformance } from '../support/stores/mongodb-conformance.js';

await mongodbConformance('mongodb');
