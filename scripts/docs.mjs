// Writes what is generated in package.json and in the pages, and builds the documentation site.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeApiReference } from './support/docs/api-reference.mjs';
import { ensureBuild, ensureDependencies, ensureScriptPackages } from './support/ensure.mjs';
import { guaranteesTable, withGuarantees } from './support/guarantees-table.mjs';
import { metricsTable, withMetrics } from './support/metrics-table.mjs';
import { readOptions } from './support/options.mjs';
import { root, run } from './support/run.mjs';
import { documentedStores, entryPoints } from './support/stores.mjs';

const usage = `npm run docs [-- --serve | --no-site]

  --serve    shows the site when it is built
  --no-site  only what is generated in package.json and in the pages: the ways into the package, and two tables`;

const { serve, 'no-site': noSite } = readOptions(usage, { serve: { type: 'boolean' }, 'no-site': { type: 'boolean' } });
await ensureDependencies();
await ensureScriptPackages();
const manifest = join(root, 'package.json');
writeFileSync(
  manifest,
  `${JSON.stringify({ ...JSON.parse(readFileSync(manifest, 'utf8')), ...entryPoints() }, null, 2)}\n`,
);
await ensureBuild();
const stores = await documentedStores((name) => import(`nestjs-distributed-lock/${name}`));
for (const [language, name] of Object.entries({ en: 'README.md', zh: 'README.zh-CN.md' })) {
  const readme = join(root, name);
  writeFileSync(readme, withGuarantees(readFileSync(readme, 'utf8'), guaranteesTable(stores, language)));
}

// Not public: people read the table.
const { LOCK_METRICS } = await import('../dist/esm/integrations/opentelemetry/lock.metrics.js');
const observability = join(root, 'docs/observability.md');
writeFileSync(observability, withMetrics(readFileSync(observability, 'utf8'), metricsTable(LOCK_METRICS)));

if (!noSite) {
  await writeApiReference(join(root, 'docs/api'));
  const vitepress = (command) =>
    run(process.execPath, ['scripts/node_modules/vitepress/bin/vitepress.js', command, 'tools/site']);
  process.exitCode = await vitepress('build');
  if (process.exitCode === 0)
    console.log('\nThe site is in tools/site/.vitepress/dist. To read it: npm run docs -- --serve');
  if (process.exitCode === 0 && serve) await vitepress('preview');
}
