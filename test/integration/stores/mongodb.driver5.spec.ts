import { expect, jest, test } from '@jest/globals';
import { mongodbConformance } from '../../support/stores/mongodb-conformance.js';

// The store imports the driver when it opens.
jest.unstable_mockModule('mongodb', () => import('mongodb5'));

test('the driver is replaced', async () => {
  expect((await import('mongodb')).MongoClient).toBe((await import('mongodb5')).MongoClient);
});

await mongodbConformance('mongodb 5, the driver of Mongoose 7', 'store');
