// node tools/demo/pitfalls/index.mjs [NAME]: runs five locking mistakes, each with its fix, on a real Redis server.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { NAMES } from './names.mjs';

const [, , chosen] = process.argv;
if (chosen !== undefined && !NAMES.includes(chosen)) {
  end(`There is no pitfall "${chosen}". There are: ${NAMES.join(', ')}.`);
}
const bootstrap = fileURLToPath(new URL('../../../scripts/bootstrap.mjs', import.meta.url));
if (spawnSync(process.execPath, [bootstrap, '--demo', '--build'], { stdio: 'inherit' }).status !== 0) process.exit(1);

// Imported dynamically, because they need the packages and the build.
const { startRedis } = await import('./support.mjs');
for (const name of chosen === undefined ? NAMES : [chosen]) {
  const { default: tryBoth } = await import(`./${name}.mjs`);
  const redis = await startRedis().catch((error) => end(error.message));
  try {
    const { wrong, right } = await tryBoth(redis);
    console.log(`\n${name}\n  wrong  ${JSON.stringify(wrong)}\n  right  ${JSON.stringify(right)}`);
  } finally {
    await redis.stop();
  }
}
console.log('\nEach mistake and its fix are explained in docs/concepts/pitfalls.md.');

function end(problem) {
  console.error(problem);
  process.exit(2);
}
