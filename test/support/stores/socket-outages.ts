import { describe, test } from '@jest/globals';
import { ConformanceSuite } from '../../../lib/testing/conformance/conformance-suite.js';
import { outages } from '../../../lib/testing/conformance/outages.js';
import type { StoreConformance } from '../../../lib/testing/index.js';

interface Backend extends Pick<StoreConformance, 'guarantees'> {
  readonly hooks: Omit<StoreConformance['hooks'], 'loseData'>;
}

/** Repeats the outage tests of a conformance suite with stores that connect through a Unix socket. */
export function socketOutages({ guarantees, hooks }: Backend, createStore: StoreConformance['createStore']): void {
  const unrelated = 'not applicable: it does not depend on the kind of socket';
  const suite = new ConformanceSuite(
    {
      guarantees,
      createStore,
      createRefused: unrelated,
      clientSettings: unrelated,
      hooks: { ...hooks, loseData: unrelated },
    },
    { describe, test },
  );
  suite.group('over a Unix socket', () => outages(suite));
}
