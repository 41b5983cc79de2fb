// Updates the generated tables in the documentation, and builds the documentation site.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { tsImport } from 'tsx/esm/api';
import * as vitepress from 'vitepress';
import { writeApiReference } from './api-reference.mjs';
import { guaranteesTable, withGuarantees } from './guarantees-table.mjs';
import { metricsTable, withMetrics } from './metrics-table.mjs';
import { readOptions } from '../shared/options.mjs';
import { root } from '../shared/root.mjs';
import { documentedStores } from './documented-stores.mjs';

const usage = `npm run docs [-- --serve | --no-site]

  --serve    serves the site after building it
  --no-site  only updates the tables of guarantees and metrics`;

const { serve, 'no-site': noSite } = readOptions(usage, { serve: { type: 'boolean' }, 'no-site': { type: 'boolean' } });

const stores = await documentedStores((name) => import(`nestjs-distributed-lock/${name}`));
for (const [language, name] of Object.entries({ en: 'docs/concepts/which-lock.md', zh: 'docs/zh/which-lock.md' })) {
  const page = join(root, name);
  writeFileSync(page, withGuarantees(readFileSync(page, 'utf8'), guaranteesTable(stores, language)));
}

// The package does not export these lists.
const { LOCK_METRICS } = await tsImport('../../lib/integrations/opentelemetry/lock-metrics.ts', import.meta.url);
const { IDEMPOTENCY_METRICS } = await tsImport(
  '../../lib/integrations/opentelemetry/idempotency-metrics.ts',
  import.meta.url,
);
const metrics = { ...LOCK_METRICS, ...IDEMPOTENCY_METRICS };
const observability = join(root, 'docs/guides/observability.md');
writeFileSync(observability, withMetrics(readFileSync(observability, 'utf8'), metricsTable(metrics)));

if (!noSite) {
  await writeApiReference(join(root, 'docs/api'));
  const site = join(root, 'tools/site');
  await vitepress.build(site);
  if (serve) await vitepress.serve({ root: site });
  else console.log('The site is in tools/site/.vitepress/dist. To read it: npm run docs -- --serve');
}
