// Runs existing specs with the newest releases of the packages that the library works with, in a copy of the checkout.
//
// Usage: npm run test:latest [-- <arguments for Jest, instead of the default selection of specs>]
import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Names and scopes. The tools, and the aliases of older clients such as `ioredis5`, keep their versions. */
const UPGRADED = [
  ...['@nestjs', 'reflect-metadata', 'rxjs', 'bullmq', 'bull', 'nestjs-cls', '@nestjs-cls', '@ts-rest', '@orpc'],
  ...['ioredis', 'iovalkey', 'redis', 'redlock', '@sesamecare-oss/redlock'],
  ...['etcd3', '@grpc/grpc-js', 'node-zookeeper-client'],
  ...['mongodb', 'mongoose', 'bson', 'pg', 'postgres', 'mysql2', 'mariadb', 'better-sqlite3'],
  ...['@mikro-orm', '@prisma', 'drizzle-orm', 'knex', 'kysely', 'sequelize', 'sequelize-typescript'],
  ...['typeorm', 'typeorm-transactional'],
];

/** The specs that depend on those packages. Store specs that mainly test a server or an algorithm are left out. */
const SPECS = [
  'test/(unit|e2e|contract)/',
  'test/integration/private-apis',
  'test/integration/(nest|libraries|instrumentation|pools|transaction|process|idempotency)/',
  'test/integration/fencing/fencing',
  'test/integration/conformance/(better-sqlite3|redis.node-redis)',
  'test/(integration|nightly)/conformance/(redis-cluster|redis-sentinel|redis.other-clients|redlock.mixed-clients)',
  'test/integration/docs/.*(grpc|jobs|consumers|credentials|transactions|guides|mongodb|sql)',
  'test/integration/stores/(?!.*(failover|stress|tables|leases|quorum|process|load))',
  'test/faults/(stores/starts|shutdown/sigterm|differential)',
  'test/(nightly/)?package/(runtime|types|differential|libraries/(sql-libraries|mikro-orm|prisma8))',
];

const outputOf = (program, ...args) => execFileSync(program, args, { encoding: 'utf8' });
const readJson = (file) => JSON.parse(readFileSync(file, 'utf8'));
const writeJson = (file, value) => writeFileSync(file, `${JSON.stringify(value, null, 2)}\n`);
const majorOf = (version) => parseInt(version, 10);

const temporary = realpathSync(mkdtempSync(join(tmpdir(), 'lock-latest-')));
const copy = join(temporary, 'checkout');
const report = new Set();

/** @param specifier `name@range` or `name@tag` */
function newest(specifier) {
  const versions = [JSON.parse(outputOf('npm', 'view', '--json', specifier, 'version'))].flat();
  return versions.sort(new Intl.Collator('en', { numeric: true }).compare).at(-1);
}

/** Returns why no user could install a release here. Any other failure is left to the installation. */
function reasonToSkip(release) {
  const args = [
    'install',
    '--dry-run',
    '--json',
    '--legacy-peer-deps',
    '--prefix',
    temporary,
    '--engine-strict',
    release,
  ];
  const { status, stdout } = spawnSync('npm', args, { encoding: 'utf8' });
  const error = status === 0 ? undefined : JSON.parse(stdout).error;
  if (error?.code === 'EBADENGINE') return 'It needs a newer Node.js.';
  // One of its dependencies is not in the registry, for example while a monorepo is being published.
  if (error?.code === 'ETARGET') return error.summary;
  return undefined;
}

/** Returns the version to test instead of the `pinned` one. */
function upgrade(specifier, pinned) {
  const version = newest(specifier);
  const release = specifier.replace(/[^@]+$/, version);
  const reason = version === pinned ? undefined : reasonToSkip(release);
  if (reason) report.add(`skipped  ${release} (stays at ${pinned}). ${reason}`);
  else report.add(version === pinned ? `pinned   ${release}` : `upgraded ${release} (from ${pinned})`);
  return reason ? pinned : version;
}

/** Upgrades all workspaces together, because two copies of a package do not recognize each other's classes. */
function upgradeWorkspaces() {
  const root = readJson('package.json');
  const supportsLatestNest = majorOf(newest('@nestjs/core@latest')) === majorOf(root.devDependencies['@nestjs/core']);
  const upgraded = {};

  function upgradeDependency(name, pinned) {
    const range = name.startsWith('@nestjs/') && !supportsLatestNest ? majorOf(pinned) : 'latest';
    return upgrade(`${name}@${range}`, pinned);
  }

  for (const folder of ['.', ...root.workspaces]) {
    const manifest = readJson(`${folder}/package.json`);
    for (const versions of [manifest.dependencies ?? {}, manifest.devDependencies ?? {}])
      for (const [name, pinned] of Object.entries(versions))
        if (UPGRADED.includes(name) || UPGRADED.includes(name.split('/')[0]))
          versions[name] = upgraded[name] ??= upgradeDependency(name, pinned);
    // The specs must import the version that @nestjs/schedule brings.
    delete manifest.devDependencies?.cron;
    writeJson(`${folder}/package.json`, manifest);
  }
  // Indirect dependencies, such as Express and pg-pool, are upgraded too.
  rmSync('package-lock.json');
}

function upgradePackageSpecs() {
  const versions = readJson('test/package/versions.json');
  for (const [specifier, pinned] of Object.entries(versions)) versions[specifier] = upgrade(specifier, pinned);
  writeJson('test/package/versions.json', versions);
}

const files = outputOf('git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard').split('\0');
for (const file of files.filter(existsSync)) cpSync(file, join(copy, file));
process.chdir(copy);
// The specs install with --prefer-offline, with which an old cache would hide new releases.
process.env.npm_config_cache = join(temporary, 'npm-cache');

console.log(`Upgrading the packages in ${copy} …`);
upgradeWorkspaces();
upgradePackageSpecs();

const npm = (...args) => spawnSync('npm', args, { stdio: 'inherit' }).status === 0;
const selection = process.argv.length > 2 ? process.argv.slice(2) : SPECS;
const passed =
  npm('install', '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error') &&
  npm('run', 'test:all', '--', ...selection, '--ignoreProjects', 'mysql8');

console.log(`\nVersions:\n${[...report].sort().join('\n')}\n`);
console.log(
  `${passed ? 'Passed' : 'Failed'} on Node.js ${process.version}, in ${Math.round(process.uptime() / 60)} min.`,
);
if (passed) rmSync(temporary, { recursive: true });
else console.log(`The copy is kept in ${copy}. See "The newest releases" in MAINTAINING.md.`);
process.exitCode = passed ? 0 : 1;
