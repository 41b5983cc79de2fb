import { expect, jest, test } from '@jest/globals';
import { mongodbConformance } from '../../support/stores/mongodb-conformance.js';

// The store imports the driver when it opens.
jest.unstable_mockModule('mongodb', () => import('mongodb6'));

test('the driver is replaced', async () => {
  expect((await import('mongodb')).MongoClient).toBe((await import('mongodb6')).MongoClient);
});

await mongodbConformance('mongodb 6, the driver of Mongoose 8', 'store');
