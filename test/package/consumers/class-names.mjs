// An error takes its name from its class, and Nest reads the names and the parameter types of providers.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);
const { subpaths } = JSON.parse(process.argv[2]);
const loaders = [
  (subpath) => import(subpath),
  (subpath) => require(`./node_modules/nestjs-distributed-lock/dist/cjs/${subpath.split('/')[1] ?? 'index'}.js`),
];

for (const load of loaders) {
  for (const subpath of subpaths) {
    for (const [name, value] of Object.entries(await load(subpath))) {
      if (typeof value === 'function' && /^class\b/.test(String(value))) assert.equal(value.name, name);
    }
  }
  const { LockService } = await load('nestjs-distributed-lock');
  assert.ok(Reflect.getMetadata('design:paramtypes', LockService).length > 0);
}
