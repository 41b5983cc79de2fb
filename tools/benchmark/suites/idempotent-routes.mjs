import { NODE_IDEMPOTENCY, OURS_IDEMPOTENCY } from '../contestants/index.mjs';
import { HEADINGS } from '../scenarios/applications.mjs';
import { idempotentRequests } from '../scenarios/idempotent-requests.mjs';
import { printComparison } from '../support/comparison.mjs';
import { runTrials } from '../support/trials.mjs';

export const title = 'Redis: an idempotent route, compared with @node-idempotency/nestjs';

const CONTESTANTS = { ours: OURS_IDEMPOTENCY, '@node-idempotency/nestjs': NODE_IDEMPOTENCY };

export const run = (context) => runTrials(idempotentRequests, CONTESTANTS, context, { trials: 3, rounds: 3 });

export const print = (networks, render) =>
  Object.entries(HEADINGS)
    .map(([measure, heading]) => printComparison({ heading, measure }, networks, render))
    .join('\n\n');
