// Installs missing packages, so that every npm script works in a fresh clone. Writes to stderr only.
//
// Usage: node scripts/bootstrap.mjs [--demo | --test] [--build]
//   --demo    in a fresh clone, omit devDependencies. The packages of tools/demo suffice for the demo and the sample
//   --test    install only the packages of the root and of test, which suffice for `npm test`
//   --build   build dist if it is older than the sources
import { spawnSync } from 'node:child_process';
import { existsSync, lstatSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

const readJson = (file) => JSON.parse(readFileSync(file, 'utf8'));
const run = (command) => spawnSync(command, { shell: true, stdio: ['ignore', 2, 2] }).status === 0;

function fail(message) {
  console.error(message);
  process.exit(1);
}

/** Returns whether all direct dependencies are installed, and no installed package differs from the lock file. */
function isInstalled(folders) {
  if (!existsSync('node_modules/.package-lock.json')) return false;
  const locked = readJson('package-lock.json').packages;
  const installed = readJson('node_modules/.package-lock.json').packages;
  const isComplete = (folder) =>
    Object.keys({ ...locked[folder].dependencies, ...locked[folder].devDependencies }).every(
      (name) => installed[`node_modules/${name}`] ?? installed[`${folder}/node_modules/${name}`],
    );
  const isCurrent = (path) => !locked[path] || locked[path].version === installed[path].version;
  return folders.every(isComplete) && Object.keys(installed).every(isCurrent);
}

function install({ demo, test }) {
  if (lstatSync('node_modules', { throwIfNoEntry: false })?.isSymbolicLink()) {
    console.error('node_modules is out of date, but is a symbolic link. Run npm install in the checkout that owns it.');
    return;
  }
  // vitepress marks an earlier full installation, whose packages must all be updated.
  const isUpdate = existsSync('node_modules/vitepress');
  // Omitting devDependencies would remove those that are already installed.
  const omitsDev = demo && !existsSync('node_modules/jest');
  console.error(
    isUpdate || omitsDev || test
      ? 'Installing packages …'
      : 'Installing the development packages of the whole repository, about 1.1 GB …',
  );
  const command = [
    // Unlike `npm ci`, this keeps what is already installed. No package needs its install script.
    'npm install --no-save --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel=error',
    // Overrides what `npm pack --dry-run` passes down.
    '--no-dry-run',
    omitsDev ? '--omit=dev' : '--include=dev',
    // Only `test`: the sample and the demo link to the root, so naming either would install every workspace.
    test && !isUpdate ? '--include-workspace-root --workspace=test' : '',
  ];
  if (!run(command.join(' '))) fail('npm install failed.');
}

function isBuilt() {
  const modified = (file) => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  const configs = readdirSync('.').filter((name) => name.startsWith('tsconfig'));
  // Folders are included, because deleting a file changes only the time of its folder.
  const sources = readdirSync('lib', { recursive: true }).map((name) => join('lib', name));
  // The build writes this file last.
  const built = modified('dist/cjs/package.json');
  return ['package.json', 'scripts/build.mjs', 'lib', ...configs, ...sources].every((file) => modified(file) <= built);
}

const flag = { type: 'boolean' };
const { values } = parseArgs({ options: { demo: flag, test: flag, build: flag } });

const workspaces = values.test ? ['test'] : readJson('package.json').workspaces;
if (!isInstalled(values.demo ? ['tools/demo'] : ['', ...workspaces])) install(values);
if (values.build && !isBuilt()) {
  console.error('Building the library …');
  if (!run('node scripts/build.mjs')) fail('The build failed.');
}
