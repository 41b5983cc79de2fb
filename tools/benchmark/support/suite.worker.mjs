// Runs one suite for bench.mjs.
import { loadSuite } from '../suites/index.mjs';
import { serve } from './worker.mjs';

serve({ run: async ({ name, context }) => (await loadSuite(name)).run(context) });
