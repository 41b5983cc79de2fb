import { jest } from '@jest/globals';
import { testBundler, testMongodbBundles } from '../../package/bundlers.js';
import { TIMEOUT_MS } from '../../package/project.js';

jest.setTimeout(TIMEOUT_MS);

testBundler('webpack');
testMongodbBundles([
  { bundler: 'webpack', format: 'cjs' },
  // Vite replaces a missing optional peer with a module that is empty in version 6, and throws in version 8.
  { bundler: 'vite6', format: 'esm' },
  { bundler: 'vite8', format: 'esm' },
]);
