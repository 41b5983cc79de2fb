import { expect, it, jest } from '@jest/globals';
import * as mongo from 'mongodb6';
import { inspect } from 'node:util';
import { mongodbStore } from '../../../../lib/stores/mongodb/index.js';
import { failureOf } from '../../../support/failure.js';

// The driver of Mongoose 8, whose errors quote parts of a URL. The store imports Mongoose when it opens.
jest.unstable_mockModule('mongoose', () => ({ mongo }));

it.each([
  'tls=true&tlsCertificateKeyFilePassword=hunter2@1',
  'tlsCertificateKeyFilePassword=hunter2@',
  'tlsCertificateKeyFilePassword=1&hunter2=1',
  'maxPoolSize=hunter2',
])('the refusal of ?%s quotes no part of the URL', async (parameters) => {
  const error = await failureOf(mongodbStore({ url: `mongodb://db/shop?${parameters}` }).open());
  expect(error.message).toMatch(/the driver refuses .* of url.*%40/);
  expect(inspect(error, { depth: 20 })).not.toMatch(/hunter2|db\/shop/);
});
