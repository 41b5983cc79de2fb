import { afterAll, jest } from '@jest/globals';
import { MongodbServer } from '../../../tools/servers/mongodb-server.js';
import { testMongoose } from '../../package/libraries/mongoose.js';
import { TIMEOUT_MS, useSandbox } from '../../package/project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();
const server = await MongodbServer.start();
afterAll(() => server.stop());

testMongoose([10, 11], sandbox, server);
