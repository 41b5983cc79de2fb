import { expect, jest, test } from '@jest/globals';
import * as mongo from 'mongodb6';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { failureOf } from '../../support/failure.js';
import { mongodbConformance } from '../../support/stores/mongodb-conformance.js';

// The store imports Mongoose when it opens.
jest.unstable_mockModule('mongoose', () => ({ mongo }));

test('the store uses the driver of Mongoose, not the installed mongodb', async () => {
  const error = await failureOf(mongodbStore({ url: 'mongodb://127.0.0.1:1/shop', connectTimeout: '10ms' }).open());
  expect(error.cause).toBeInstanceOf(mongo.MongoServerSelectionError);
});

await mongodbConformance('mongodb 6, the driver of Mongoose 8', 'store');
