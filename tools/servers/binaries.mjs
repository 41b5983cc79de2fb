// Locates the servers that tests start. Plain JavaScript, because the Jest configuration and the set-up scripts load
// it.
import { accessSync, constants, readdirSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';

const { env } = process;

/** Has a conda environment for each server that was installed that way, and the templates of the data folders. */
export const CACHE_FOLDER = join(env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'nestjs-distributed-lock');

const HOMEBREW = join(env.HOMEBREW_PREFIX || (process.arch === 'arm64' ? '/opt/homebrew' : '/usr/local'), 'opt');

function canAccess(path, mode) {
  try {
    accessSync(path, mode);
    return true;
  } catch {
    return false;
  }
}

const isExecutable = (file) => canAccess(file, constants.X_OK) && statSync(file).isFile();

/** Lists the entries of a folder that match `pattern`, highest version first. */
function entries(folder, pattern = /./) {
  if (!canAccess(folder, constants.R_OK)) return [];
  return readdirSync(folder)
    .filter((name) => pattern.test(name))
    .sort((a, b) => b.localeCompare(a, 'en', { numeric: true }))
    .map((name) => join(folder, name));
}

/** Searches the PATH, then the folders that package managers do not add to it. */
export function findBinary(name) {
  const prefixes = [
    ...entries('/usr/lib/postgresql'),
    ...entries('/usr', /^pgsql-/),
    ...entries(HOMEBREW, /^(postgresql|erlang)/),
    ...entries(CACHE_FOLDER),
  ];
  return [...(env.PATH ?? '').split(delimiter), '/usr/sbin', ...prefixes.map((prefix) => join(prefix, 'bin'))]
    .map((folder) => join(folder, name))
    .find(isExecutable);
}

/** Like {@link findBinary}, but throws if the binary is missing. */
export function binary(name) {
  const found = findBinary(name);
  if (!found)
    throw new Error(`${name} was not found. Add it to the PATH, or run: npm run setup:servers (on Windows, in WSL)`);
  return found;
}

/** Finds the server of MySQL, as opposed to the `mysqld` alias that MariaDB installs. */
export function findMysqld() {
  const installed = [join(CACHE_FOLDER, 'mysql/bin/mysqld'), join(HOMEBREW, 'mysql@8.4/bin/mysqld')];
  return env.MYSQLD || installed.find(isExecutable) || (findBinary('mariadbd') ? undefined : findBinary('mysqld'));
}

/**
 * Finds Redis 6.0, the oldest supported version. It is not in a `bin` folder, where {@link findBinary} would find it.
 */
export function findRedis6() {
  return env.REDIS6_SERVER || [join(CACHE_FOLDER, 'redis6/redis-server')].find(isExecutable);
}

export function findMongod() {
  return env.MONGOD || findBinary('mongod');
}

/** Finds Java and the class path of ZooKeeper: an unpacked release in ZOOKEEPER_HOME, or an installed package. */
export function findZookeeper() {
  const homes = [env.JAVA_HOME, join(HOMEBREW, 'openjdk')].filter(Boolean);
  const java = homes.map((home) => join(home, 'bin/java')).find(isExecutable) ?? findBinary('java');
  const folder = [
    env.ZOOKEEPER_HOME && join(env.ZOOKEEPER_HOME, 'lib'),
    join(HOMEBREW, 'zookeeper/libexec'),
    '/opt/zookeeper/lib',
    '/usr/share/java/zookeeper',
  ].find((candidate) => candidate && entries(candidate, /^zookeeper.*\.jar$/).length > 0);
  // The manifest of Debian's jar lists its dependencies, but no logger, without which the server logs nothing.
  const [debian] = entries('/usr/share/java', /^zookeeper\.jar$/);
  const classPath = folder ? join(folder, '*') : debian && [debian, '/usr/share/java/slf4j-simple.jar'].join(delimiter);
  return java && classPath ? { java, classPath } : undefined;
}

/** Finds RabbitMQ's own start script. The one on Debian's PATH is a wrapper that switches to the system's account. */
export function findRabbitmq() {
  const installed = ['/usr/lib/rabbitmq/bin/rabbitmq-server', join(HOMEBREW, 'rabbitmq/sbin/rabbitmq-server')];
  return installed.find(isExecutable) ?? findBinary('rabbitmq-server');
}

export function findChromium() {
  const macOs = '/Applications/Google Chrome.app/Contents/MacOS/Google Chrome';
  const found = ['google-chrome', 'chromium', 'chromium-browser'].map(findBinary).find(Boolean);
  return env.CHROMIUM || found || (isExecutable(macOs) ? macOs : undefined);
}

const hasMariadb = () => ['mariadbd', 'mariadb-install-db'].every(findBinary);

const DETECTORS = {
  memory: () => true,
  redis: () => findBinary('redis-server'),
  redlock: () => findBinary('redis-server'),
  redis6: findRedis6,
  postgres: () => ['postgres', 'initdb'].every(findBinary),
  pgbouncer: () => hasServer('postgres') && findBinary('pgbouncer'),
  mysql: () => hasMariadb() || findMysqld(),
  mariadb: hasMariadb,
  mysql8: findMysqld,
  mongodb: findMongod,
  etcd: () => ['etcd', 'etcdctl'].every(findBinary),
  zookeeper: findZookeeper,
  sqlite: () => true,
  rabbitmq: findRabbitmq,
  chromium: findChromium,
};

/** Returns whether tests can start a private instance of a server. A `TEST_*_URL` does not count. */
export function hasServer(name) {
  if (!Object.hasOwn(DETECTORS, name)) {
    throw new Error(`hasServer("${name}"): unknown server. Use one of: ${Object.keys(DETECTORS).join(', ')}.`);
  }
  return Boolean(DETECTORS[name]());
}

/** Returns the URL of an external server, from `TEST_<NAME>_URL`. */
export const serverUrl = (name) => env[`TEST_${name.toUpperCase()}_URL`] || undefined;
