// With --enable-source-maps, the stack of an error names the TypeScript line that created it.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

for (const format of ['esm', 'cjs']) {
  const { lockKey } = await import(`./node_modules/nestjs-distributed-lock/dist/${format}/index.js`);
  assert.throws(
    () => lockKey`order:${undefined}`,
    ({ stack }) => {
      const [, file, line] =
        /(node_modules.nestjs-distributed-lock.lib\S+\.ts):(\d+)/.exec(stack) ?? assert.fail(stack);
      assert.match(readFileSync(file, 'utf8').split('\n')[line - 1], /new LockKeyError/);
      return true;
    },
  );
}
