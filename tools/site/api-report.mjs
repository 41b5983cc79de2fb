// Updates the public API reports in etc/ from the declarations in dist. With --check, fails if a report is out of date.
import { CompilerState, Extractor, ExtractorConfig } from '@microsoft/api-extractor';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ENTRY_POINTS } from '../../scripts/entry-points.mjs';
import { readApi } from './api-reference.mjs';

const { check } = parseArgs({ options: { check: { type: 'boolean' } } }).values;
const root = fileURLToPath(new URL('../..', import.meta.url));
const manifest = join(root, 'package.json');

const entries = ENTRY_POINTS.map(({ name }) => ({ name, file: join(root, `dist/esm/${name}.d.ts`) }));
const files = entries.map(({ file }) => file);
const compilerOptions = { target: 'esnext', module: 'nodenext', types: ['node'], strict: true, skipLibCheck: true };

// API Extractor reads one entry point at a time.
const configs = entries.map(({ name, file }) =>
  ExtractorConfig.prepare({
    packageJsonFullPath: manifest,
    configObject: {
      projectFolder: root,
      mainEntryPointFilePath: file,
      compiler: { overrideTsconfig: { compilerOptions, files } },
      newlineKind: 'lf',
      apiReport: {
        enabled: true,
        reportFileName: name,
        reportFolder: join(root, 'etc'),
        reportTempFolder: join(root, 'node_modules/.cache/api-report'),
      },
      messages: { compilerMessageReporting: { default: { logLevel: 'error' } } },
    },
  }),
);

const compilerState = CompilerState.create(configs[0]);
for (const config of configs) {
  const { succeeded } = Extractor.invoke(config, {
    compilerState,
    localBuild: !check,
    printApiReportDiff: check,
    messageCallback(message) {
      if (message.logLevel === 'info') message.handled = true;
    },
  });
  if (!succeeded) process.exitCode = 1;
}
if (check && process.exitCode) console.error('If the API change is intended, run `npm run api` and commit etc/.');

// TypeDoc checks links and forgotten exports, because it sees all entry points together.
if (check) await readApi();
