// Installs the servers that the tests start, with apt, Homebrew or conda-forge. Fails if one is still missing.
//
// Usage: npm run setup:servers [-- <options>] [<server> ...]
//   --all       also MariaDB and MySQL 8.4 side by side, Redis 6.0, PgBouncer, RabbitMQ and Chromium, for the
//               second and third level of tests
//   --conda     use conda-forge only, which needs no root
//   --optional  use neither sudo nor Homebrew, and succeed even if a server is missing
//   --report    install nothing, and list what the tests leave out
//
// With SKIP_SERVER_INSTALL=1, nothing is installed.
import { spawnSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { CACHE_FOLDER, findBinary, hasServer, serverUrl } from './binaries.mjs';

const STORE_SERVERS = {
  redis: { title: 'Redis and Redlock', apt: 'redis-server', brew: 'redis', conda: 'redis-server' },
  postgres: { title: 'PostgreSQL', apt: 'postgresql', brew: 'postgresql@17', conda: 'postgresql=17' },
  mysql: { title: 'MySQL and MariaDB', apt: 'mariadb-server', brew: 'mariadb', conda: 'mysql-server=8.4' },
  // Neither Debian nor Homebrew's own tap has it.
  mongodb: { title: 'MongoDB', conda: 'mongodb=8.0', manual: 'set MONGOD to its binary' },
  etcd: { title: 'etcd', apt: 'etcd-server etcd-client', brew: 'etcd', conda: 'etcd' },
  zookeeper: {
    title: 'ZooKeeper',
    apt: 'zookeeper',
    brew: 'zookeeper',
    manual: 'install Java, unpack a release and set ZOOKEEPER_HOME',
  },
};
const SERVERS = {
  ...STORE_SERVERS,
  pgbouncer: { title: 'PgBouncer', apt: 'pgbouncer', brew: 'pgbouncer' },
  mariadb: { title: 'MariaDB', apt: 'mariadb-server', brew: 'mariadb' },
  mysql8: {
    title: 'MySQL 8.4',
    brew: 'mysql@8.4',
    conda: 'mysql-server=8.4',
    environment: 'mysql',
    manual: 'set MYSQLD to its binary',
  },
  // Only Debian 11 packages it, so other systems go without.
  redis6: { title: 'Redis 6.0', isOptional: true, manual: 'set REDIS6_SERVER to its binary' },
  rabbitmq: { title: 'RabbitMQ', apt: 'rabbitmq-server', brew: 'rabbitmq', conda: 'rabbitmq-server' },
  chromium: { title: 'Chromium', apt: 'chromium', brew: 'google-chrome', manual: 'set CHROMIUM to its binary' },
};

const WSL_ADVICE = 'On Windows, the servers need WSL: clone the repository and run the command there.';

const flag = { type: 'boolean' };
const { values: options, positionals } = parseArgs({
  options: { all: flag, conda: flag, optional: flag, report: flag },
  allowPositionals: true,
});
const unknown = positionals.find((name) => !Object.hasOwn(SERVERS, name));
if (unknown) {
  console.error(`"${unknown}" is not a server. Use one of: ${Object.keys(SERVERS).join(', ')}.`);
  process.exit(2);
}
const wanted = positionals.length > 0 ? positionals : Object.keys(options.all ? SERVERS : STORE_SERVERS);

const missing = () => wanted.filter((name) => !hasServer(name));
const installable = (manager) =>
  missing().filter((name) => SERVERS[name][manager] && !(options.optional && serverUrl(name)));
const packages = (manager) => [...new Set(installable(manager).flatMap((name) => SERVERS[name][manager].split(' ')))];
const run = (command, ...args) => spawnSync(command, args, { stdio: ['inherit', 2, 2] }).status === 0;

// The tests start private instances. A policy-rc.d that exits with 101 keeps apt from starting system services.
const APT_INSTALL = `
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap 'rm -f $policy' EXIT
    printf '#!/bin/sh\\nexit 101\\n' >$policy && chmod 755 $policy
  fi
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends --no-remove "$@"`;

function installWithApt() {
  const names = packages('apt');
  const isRoot = process.getuid?.() === 0;
  const canElevate = !options.optional && findBinary('sudo');
  if (names.length === 0 || !findBinary('apt-get') || !(isRoot || canElevate)) return;
  console.error(`Installing with apt (SKIP_SERVER_INSTALL=1 turns this off): ${names.join(', ')} …`);
  run(...(isRoot ? [] : ['sudo']), 'bash', '-c', APT_INSTALL, 'bash', ...names);
}

// Unpacks the packages of Debian 11 from the system's mirror, with a private configuration of apt, which leaves the
// system unchanged.
const REDIS6_UNPACK = `
  set -e
  rm -rf "$1" && mkdir -p "$1/apt/lists/partial" && cd "$1/apt"
  mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Component: main' | grep -m1 '/debian/$')
  echo "deb [signed-by=$2] $mirror bullseye main" >sources.list
  apt() {
    apt-get -qq -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=/dev/null \\
      -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD" -o APT::Sandbox::User=root "$@"
  }
  apt update
  apt download {redis-tools,libatomic1,libjemalloc2,liblua5.1-0,liblzf1,libssl1.1,lua-bitop,lua-cjson}/bullseye
  for package in *.deb; do dpkg-deb --extract "$package" ..; done
  cd .. && rm -r apt
  # One binary serves as both programs, depending on its name.
  mv usr/bin/redis-check-rdb usr/bin/redis-server
  printf '#!/bin/sh\\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\\n' "$PWD"/usr/lib/*-linux-gnu "$PWD/usr/bin/redis-server" >redis-server
  chmod 755 redis-server`;

function installRedis6() {
  const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';
  if (!missing().includes('redis6') || !findBinary('apt-get') || !existsSync(keyring)) return;
  const folder = join(CACHE_FOLDER, 'redis6');
  console.error(`Unpacking Redis 6.0 from Debian 11 in ${folder} …`);
  run('bash', '-c', REDIS6_UNPACK, 'bash', folder, keyring);
}

function installWithHomebrew() {
  const names = packages('brew');
  if (names.length > 0 && !options.optional && findBinary('brew')) run('brew', 'install', ...names);
}

function installWithConda() {
  const conda = ['micromamba', 'mamba', 'conda'].map(findBinary).find(Boolean);
  if (!conda) return;
  for (const name of installable('conda')) {
    // mysql and mysql8 share a package.
    if (hasServer(name)) continue;
    const { conda: spec, environment = name } = SERVERS[name];
    const prefix = join(CACHE_FOLDER, environment);
    // An interrupted installation leaves a folder that conda refuses to reuse.
    if (existsSync(prefix)) rmSync(prefix, { recursive: true });
    console.error(`Installing ${spec} from conda-forge in ${prefix} …`);
    run(conda, 'create', '--yes', '--quiet', '--prefix', prefix, '--override-channels', '-c', 'conda-forge', spec);
  }
}

function install() {
  if (!options.conda) {
    installWithApt();
    installRedis6();
    installWithHomebrew();
  }
  installWithConda();
}

function reportNotRun() {
  if (missing().length === 0) return;
  console.log('\nNot run, because the server is not installed:');
  for (const name of missing()) {
    const exception = serverUrl(name) ? ` (except the contract tests, on TEST_${name.toUpperCase()}_URL)` : '';
    console.log(`  - ${SERVERS[name].title}${exception}`);
  }
  console.log(`To install them, run: npm run setup:servers\n${WSL_ADVICE}`);
}

function failIfMissing() {
  for (const name of missing()) {
    const { title, apt, brew, conda, isOptional, manual = 'add its binaries to the PATH' } = SERVERS[name];
    const routes = [
      process.env.SKIP_SERVER_INSTALL && 'unset SKIP_SERVER_INSTALL',
      apt && `sudo apt-get install ${apt}`,
      brew && `brew install ${brew}`,
      conda && 'install micromamba and run this command again (needs no root)',
      manual,
    ];
    console.error([`Could not install ${title}. Options:`, ...routes.filter(Boolean)].join('\n  - '));
    if (!isOptional) process.exitCode = 1;
  }
  if (process.exitCode) console.error(WSL_ADVICE);
}

if (options.report) {
  reportNotRun();
} else {
  if (!process.env.SKIP_SERVER_INSTALL) install();
  if (!options.optional) failIfMissing();
}
