import { jest } from '@jest/globals';
import { testBundler, testMongodbBundles } from './bundlers.js';
import { TIMEOUT_MS } from './project.js';

jest.setTimeout(TIMEOUT_MS);

testBundler('esbuild');
testMongodbBundles([{ bundler: 'esbuild', format: 'esm' }]);
