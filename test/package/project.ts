// Installs the packed library into temporary projects outside the repository, as an application would.
import { afterAll, beforeAll } from '@jest/globals';
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { USER_ENVIRONMENT } from '../support/user-environment.js';

/** Timeout for a test or hook, in milliseconds. Installations depend on the network. */
export const TIMEOUT_MS = 600_000;

const manifest = JSON.parse(readFileSync('package.json', 'utf8')) as {
  name: string;
  exports: object;
  peerDependenciesMeta: object;
};

export const SUBPATHS = Object.keys(manifest.exports)
  .filter((path) => path !== './package.json')
  .map((path) => manifest.name + path.slice(1));

export const OPTIONAL_PEERS = Object.keys(manifest.peerDependenciesMeta);

export const NEST_MAJORS = [10, 11, 12] as const;
export type NestMajor = (typeof NEST_MAJORS)[number];

/** Versions that no workspace installs, each under the range or tag to which `npm run test:latest` raises it. */
const VERSIONS = JSON.parse(readFileSync('test/package/versions.json', 'utf8')) as Record<string, string>;

export const VITEST = ['vitest@5.1.2', 'vite@8.4.6'];

/** The major version of `@nestjs/schedule` for each older version of Nest. */
const SCHEDULE_MAJORS = { 10: 4, 11: 6 };

/** @param specifier a key of versions.json, or the name of a package that this repository has installed */
export function pinnedVersion(specifier: string): string {
  const installed = () =>
    JSON.parse(readFileSync(`node_modules/${specifier}/package.json`, 'utf8')) as { version: string };
  return VERSIONS[specifier] ?? installed().version;
}

/** Returns `name@version`, with the {@link pinnedVersion}. */
export function pinned(specifier: string): string {
  return `${specifier.replace(/@\w+$/, '')}@${pinnedVersion(specifier)}`;
}

/** Returns `@nestjs/<name>@<version>` for each name. The versions for Nest 12 are those of this repository. */
export function nestPackages(nest: NestMajor, ...names: string[]): string[] {
  if (nest === 12) return names.map((name) => pinned(`@nestjs/${name}`));
  return names.map((name) => pinned(`@nestjs/${name}@${name === 'schedule' ? SCHEDULE_MAJORS[nest] : nest}`));
}

/** Runs a program and returns its stdout. Rejects with its whole output if it fails. */
export function run(program: string, args: readonly string[], cwd = process.cwd(), env = {}): Promise<string> {
  const options = { cwd, env: { ...USER_ENVIRONMENT, ...env }, maxBuffer: Infinity, timeout: TIMEOUT_MS };
  return new Promise((resolve, reject) => {
    execFile(program, args, options, (error, stdout) => {
      if (error) reject(new Error(`${error.message}\n${stdout}\nin ${cwd}`));
      else resolve(stdout);
    });
  });
}

// On Windows, npm is a shell script that execFile() cannot start.
export function npm(args: readonly string[], cwd?: string, env = {}): Promise<string> {
  const cli = process.env['npm_execpath'];
  return cli ? run(process.execPath, [cli, ...args], cwd, env) : run('npm', args, cwd, env);
}

interface InstallOptions {
  /** Whether conflicting peer ranges fail the installation. Slow, because npm then resolves every optional peer. */
  readonly resolvePeers?: boolean;
}

/** A temporary folder with a tarball of the current `dist`, and the projects that install it. */
export class Sandbox {
  tarball = '';
  /** The paths in the tarball. */
  files: string[] = [];
  private root = '';

  async open(): Promise<void> {
    // Node and the test runners disagree about files behind a symbolic link, such as the temporary folder on macOS.
    this.root = realpathSync(mkdtempSync(join(tmpdir(), 'lock-package-')));
    // Without prepack, which could rebuild dist while another spec reads it.
    const output = await npm(['pack', '--json', '--ignore-scripts', '--pack-destination', this.root]);
    const [{ filename, files }] = JSON.parse(output) as [{ filename: string; files: { path: string }[] }];
    this.tarball = this.path(filename);
    this.files = files.map(({ path }) => path);
    if (!this.files.includes('dist/cjs/package.json')) throw new Error('dist is missing. Run `npm run build` first.');
  }

  close(): void {
    if (!process.env['TEST_KEEP_PROJECTS']) rmSync(this.root, { recursive: true, force: true });
  }

  path(...segments: string[]): string {
    return join(this.root, ...segments);
  }

  async install(
    folder: string,
    packages: readonly string[],
    { resolvePeers = false }: InstallOptions = {},
  ): Promise<void> {
    mkdirSync(this.path(folder), { recursive: true });
    writeFileSync(this.path(folder, 'package.json'), '{ "private": true }\n');
    const flags = ['--no-audit', '--no-fund', '--no-bin-links', '--ignore-scripts', '--prefer-offline'];
    await npm(['install', `--legacy-peer-deps=${!resolvePeers}`, ...flags, ...packages], this.path(folder));
  }

  /** Creates `nest-<major>` with the tarball, its required peers, `packages`, and the files in consumers/. */
  async createProject(nest: NestMajor, packages: readonly string[], options?: InstallOptions): Promise<void> {
    const peers = [...nestPackages(nest, 'common', 'core'), pinned('reflect-metadata'), pinned('rxjs')];
    await this.install(`nest-${nest}`, [this.tarball, ...peers, ...packages], options);
    cpSync('test/package/consumers', this.path(`nest-${nest}`), { recursive: true });
  }
}

/** Returns a sandbox that exists while the tests of the calling spec run. */
export function useSandbox(): Sandbox {
  const sandbox = new Sandbox();
  beforeAll(() => sandbox.open(), TIMEOUT_MS);
  afterAll(() => sandbox.close(), TIMEOUT_MS);
  return sandbox;
}
