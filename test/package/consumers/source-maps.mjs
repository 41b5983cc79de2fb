// With --enable-source-maps, the stack of an error names the TypeScript line that created it.
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';

const dist = './node_modules/nestjs-distributed-lock/dist';

for (const format of ['esm', 'cjs']) {
  const { lockKey } = await import(`${dist}/${format}/index.js`);
  assert.throws(
    () => lockKey`order:${undefined}`,
    ({ stack }) => {
      const [, file, line] =
        /node_modules.nestjs-distributed-lock.(lib\S+\.ts):(\d+)/.exec(stack) ?? assert.fail(stack);
      assert.match(embeddedSource(file.replaceAll('\\', '/')).split('\n')[line - 1], /new LockKeyError/);
      return true;
    },
  );
}

function embeddedSource(file) {
  for (const name of readdirSync(`${dist}/esm`, { recursive: true }).filter((name) => name.endsWith('.map'))) {
    const { sources, sourcesContent } = JSON.parse(readFileSync(`${dist}/esm/${name}`, 'utf8'));
    const index = sources.findIndex((source) => source.endsWith(`../${file}`));
    if (index >= 0) return sourcesContent[index];
  }
  assert.fail(`No map embeds ${file}`);
}
