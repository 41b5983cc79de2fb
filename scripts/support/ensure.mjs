import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, dirname, join, relative } from 'node:path';
import { alone } from './alone.mjs';
import { mysqld, mysqlFolder } from './mysqld.mjs';
import { fail, root, run } from './run.mjs';
import { programsOf, STORES, urlVariable } from './stores.mjs';

/** Runs `npm ci` in a folder unless what is installed there is what its package-lock.json names. */
export async function ensureDependencies(folder = root) {
  if ((await run(process.execPath, ['scripts/bootstrap.mjs'])) !== 0) process.exit(1);
}

async function install(folder) {
  const place = relative(root, folder);
  console.log(`Installing dependencies (npm ci${place && ` in ${place}`}) …`);
  // The lock file has the checksum of each package: the registry need not be asked about one that was downloaded before.
  const options = ['--prefer-offline', ...(folder === root ? ['--ignore-scripts'] : [])];
  // Otherwise `npm pack --dry-run` and NODE_ENV=production are inherited, and the compiler is not installed.
  options.push('--no-dry-run', '--include=dev');
  if ((await runNpm(['ci', ...options], { cwd: folder })) !== 0) fail('npm ci failed.');
}

// On Windows npm is a script that only a shell can start; npm itself tells where its own JavaScript is.
function runNpm(args, options) {
  const npm = process.env.npm_execpath;
  return npm ? run(process.execPath, [npm, ...args], options) : run('npm', args, options);
}

/** The checkers of packages and the generator of the API reference. */
export const ensureScriptPackages = () => ensureDependencies();

/** What only some tests use, such as GraphQL and the libraries that make SQL. */
export const ensureTestPackages = () => ensureDependencies();

/** All packages that a test may use. */
export async function ensureTestDependencies() {
  await ensureDependencies();
  await ensureTestPackages();
  await ensureBetterSqlite3();
}

/** What drives a browser. */
export const ensureBrowserPackages = () => ensureDependencies();

/** Other locks, and what the benchmarks measure and draw with. */
export async function ensureBenchmarkPackages() {
  await ensureDependencies();
  await ensureBetterSqlite3();
}

/**
 * Its program is downloaded, or compiled where that fails, which takes a minute or more. The demo does without, so that `install()` leaves it
 * out: no other package of the root has a script that it needs.
 */
async function ensureBetterSqlite3() {
  await alone(async () => {
    if (existsSync(join(root, 'node_modules/better-sqlite3/build/Release/better_sqlite3.node'))) return;
    console.log('Installing the program of better-sqlite3 …');
    const code = await runNpm(['rebuild', 'better-sqlite3'], { cwd: root });
    if (code !== 0) fail('npm rebuild better-sqlite3 failed. It needs a network or a C++ compiler.');
  });
}

/**
 * Installs what only `folder` uses, and links these packages, not their own dependencies, into its node_modules: what runs there must meet the
 * clients of the root, not a second copy.
 */
async function ensurePackages(folder) {
  const packages = join(root, folder, 'packages');
  await ensureDependencies(packages);
  const { dependencies } = JSON.parse(readFileSync(join(packages, 'package.json'), 'utf8'));
  for (const name of Object.keys(dependencies)) {
    const link = join(root, folder, 'node_modules', name);
    // What the root has too is there for the other packages of the folder alone.
    if (existsSync(link) || existsSync(join(root, 'node_modules', name))) continue;
    mkdirSync(dirname(link), { recursive: true });
    // A link to what is not there any more.
    rmSync(link, { force: true });
    symlinkSync(join(packages, 'node_modules', name), link, 'junction');
  }
}

// Contents rather than file times: a fresh clone's times mean nothing, and `npm install` writes both files at once.
function installedMatchesLock(folder) {
  const installedLock = join(folder, 'node_modules/.package-lock.json');
  if (!existsSync(installedLock)) return false;
  const wanted = readPackages(join(folder, 'package-lock.json'));
  const installed = readPackages(installedLock);
  return Object.entries(wanted).every(
    ([path, entry]) => path === '' || entry.optional || installed[path]?.version === entry.version,
  );
}

function readPackages(file) {
  return JSON.parse(readFileSync(file, 'utf8')).packages;
}

export const buildStamp = join(root, 'dist/cjs/package.json');

/** Builds unless dist is newer than the sources. */
export async function ensureBuild() {
  await alone(async () => {
    if (existsSync(buildStamp) && statSync(buildStamp).mtimeMs >= newestSource()) return;
    console.log('Building …');
    if ((await run(process.execPath, ['scripts/build.mjs'])) !== 0) fail('The build failed.');
  });
}

function newestSource() {
  const configs = ['package.json', 'tsconfig.json', 'tsconfig.build.esm.json', 'tsconfig.build.cjs.json'];
  const sources = readdirSync(join(root, 'lib'), { recursive: true }).map((name) => join('lib', name));
  // Folders count: a deleted file shows in the time of its folder.
  return Math.max(...[...configs, 'lib', ...sources].map((file) => statSync(join(root, file)).mtimeMs));
}

/**
 * Sees to it that a server's program can be started by the tests.
 * A server that the environment names by its URL makes the program unnecessary.
 */
export async function ensureServer(program) {
  const [name, { programs, url: example }] = Object.entries(STORES).find(
    ([, { programs = {} }]) => program in programs,
  );
  // Only a store's own server can be named by a URL.
  const variable = program === programsOf(name)[0] ? urlVariable(name) : undefined;
  if (variable && process.env[variable]) return;
  const orElse = variable ? [`or name a running server: ${variable}=${example}`] : [];
  await ensureProgram(program, programs[program], orElse);
}

/** Sees to it that the tests of pages have their browser. */
export async function ensureBrowser() {
  if (process.env.CHROMIUM) return;
  await ensureProgram('chromium', { apt: 'chromium', dnf: 'chromium', brew: 'chromium' }, [
    'or name another Chromium or Chrome: CHROMIUM=/path/to/it',
  ]);
}

/** Sees to it that there is a MySQL beside MariaDB. */
export async function ensureMysql() {
  if (existsSync(mysqld)) return;
  const conda = ['micromamba', 'mamba', 'conda'].find(onPath);
  if (conda !== undefined && !process.env.MYSQLD) {
    console.log('Installing MySQL 8.4 …');
    const args = ['create', '-y', '-q', '-p', mysqlFolder, '-c', 'conda-forge', 'mysql-server=8.4'];
    if ((await run(conda, args)) === 0 && existsSync(mysqld)) return;
  }
  fail(
    [
      `The server of MySQL 8 is needed beside MariaDB, but there is no ${mysqld}. Either`,
      '  install micromamba, which this command then takes to install it, or',
      '  unpack MySQL from https://dev.mysql.com/downloads/mysql/ and name its program: MYSQLD=/path/to/bin/mysqld',
    ].join('\n'),
  );
}

/** @param packages what installs it, by package manager, and where it may be besides the PATH; @param orElse further lines for the error */
async function ensureProgram(program, { apt, dnf, brew, folder, file }, orElse) {
  const found = () => onPath(program) || below(folder, program) || (file !== undefined && existsSync(file));
  if (found()) return;
  if (process.getuid?.() === 0 && onPath('apt-get')) {
    console.log(`Installing ${apt} …`);
    if ((await aptInstall(apt)) === 0 && found()) return;
  }
  fail(
    [
      `${program} is needed, but not on the PATH. Install it:`,
      ...(process.platform === 'darwin'
        ? [`  brew install ${brew}`]
        : onPath('dnf')
          ? [`  sudo dnf install -y ${dnf}`]
          : [`  sudo apt-get update && sudo apt-get install -y --no-install-recommends ${apt}`]),
      ...orElse,
    ].join('\n'),
  );
}

async function aptInstall(name) {
  // The tests start servers of their own on free ports: the system's service must stay down. 101 = "not allowed".
  const policy = '/usr/sbin/policy-rc.d';
  const ours = !existsSync(policy);
  if (ours) writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 });
  try {
    const env = { DEBIAN_FRONTEND: 'noninteractive', RUNLEVEL: '1' };
    const updated = await run('apt-get', ['update', '-qq'], { env });
    if (updated !== 0) return updated;
    return await run('apt-get', ['install', '-y', '-qq', '--no-install-recommends', name], { env });
  } finally {
    if (ours) rmSync(policy, { force: true });
  }
}

/** Whether some version below `folder` has the program: a client alone makes the same folder. */
function below(folder, program) {
  if (folder === undefined || !existsSync(folder)) return false;
  return readdirSync(folder).some((version) => existsSync(join(folder, version, 'bin', program)));
}

function onPath(program) {
  return (process.env.PATH ?? '').split(delimiter).some((folder) => {
    try {
      accessSync(join(folder, program), constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}
