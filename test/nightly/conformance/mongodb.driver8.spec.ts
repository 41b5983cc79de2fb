import { jest } from '@jest/globals';
import * as mongo from 'mongodb';
import { mongodbConformance } from '../../support/stores/mongodb-conformance.js';

// The store prefers the driver of Mongoose, which is older.
jest.unstable_mockModule('mongoose', () => ({ mongo }));

await mongodbConformance('mongodb 8', 'store');
