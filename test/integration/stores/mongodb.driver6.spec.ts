import { expect, jest, test } from '@jest/globals';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { failureOf } from '../../support/failure.js';
import { mongodbConformance } from '../../support/stores/mongodb-conformance.js';

// The store imports the driver when it opens.
jest.unstable_mockModule('mongodb', () => import('mongodb6'));

test('the driver is replaced', async () => {
  expect((await import('mongodb')).MongoClient).toBe((await import('mongodb6')).MongoClient);
});

test('a url that this driver quotes in its error is not shown', async () => {
  const error = await failureOf(
    mongodbStore({ url: 'mongodb://db/shop?tlsCertificateKeyFilePassword=hunter2@' }).open(),
  );
  expect(error.message).toContain('the driver refuses url');
  expect(error.message).not.toContain('hunter2');
});

await mongodbConformance('mongodb 6, the driver of Mongoose 8', 'store');
