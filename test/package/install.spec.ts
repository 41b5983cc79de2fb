import { jest, test } from '@jest/globals';
import { cpSync, writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { nestPackages, npm, pinned, run, TIMEOUT_MS, useSandbox } from './project.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useSandbox();

const PEERS = [...nestPackages(12, 'common', 'core'), pinned('reflect-metadata'), pinned('rxjs')];

/** A machine that has no compiler, and downloads only from the registry. */
const REGISTRY_ONLY = {
  CC: 'false',
  CXX: 'false',
  // The install script of an old Nest, which a benchmarked library brings, would fetch a list of sponsors.
  DISABLE_OPENCOLLECTIVE: '1',
  // That of a package which Swagger brings would send analytics.
  SCARF_ANALYTICS: 'false',
};

test.each([
  { source: 'a tarball', specifier: () => sandbox.tarball },
  { source: 'a Git URL', specifier: commitWorkingTree },
])('installed from $source, the package takes a lock', async ({ source, specifier }) => {
  const project = sandbox.path(source);
  cpSync('test/package/consumers', project, { recursive: true });
  writeFileSync(`${project}/package.json`, '{ "private": true }\n');
  // Unlike sandbox.install(), this runs scripts. npm 12 refuses a Git URL without --allow-git.
  const flags = ['--ignore-scripts=false', '--allow-git=root', '--legacy-peer-deps', '--no-audit', '--prefer-offline'];
  await npm(['install', ...flags, await specifier(), ...PEERS], project, REGISTRY_ONLY);
  await run(process.execPath, ['application.mjs'], project);
});

/** Commits the files that Git does not ignore to a new repository, and returns its URL. */
async function commitWorkingTree(): Promise<string> {
  const repository = sandbox.path('fork.git');
  // The user's configuration could require a signature, or run hooks.
  const git = (...args: string[]) => run('git', args, undefined, { GIT_CONFIG_GLOBAL: '/dev/null' });
  const tree = [`--git-dir=${repository}`, '--work-tree=.'];
  await git('init', '--bare', repository);
  await git(...tree, 'add', '--all');
  await git(...tree, '-c', 'user.name=Test', '-c', 'user.email=test@example.com', 'commit', '--message=Working tree');
  return `git+${pathToFileURL(repository).href}`;
}
