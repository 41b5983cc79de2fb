// When a process loads both builds, each recognises the errors of the other.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';

const require = createRequire(import.meta.url);
const dist = './node_modules/nestjs-distributed-lock/dist';
// Only where Node does not require ESM does one name lead to both builds.
const specifier = (format, entry) =>
  process.argv.includes('--by-path')
    ? `${dist}/${format}/${entry}.js`
    : `nestjs-distributed-lock${entry === 'index' ? '' : `/${entry}`}`;

const builds = [{}, {}];
for (const entry of ['index', 'store', 'fencing', 'idempotency']) {
  Object.assign(builds[0], await import(specifier('esm', entry)));
  Object.assign(builds[1], require(specifier('cjs', entry)));
}
assert.notEqual(builds[0].LockService, builds[1].LockService, 'one build instead of two');

for (const [maker, other] of [builds, builds.toReversed()]) {
  const errors = errorsOf(maker);
  assert.equal(errors.length, Object.keys(maker.LockErrorCode).length, 'an error for each code');
  for (const error of errors) {
    assert.equal(error instanceof other[error.name], false, 'of the other build, and yet an instance');
    for (const { isLockError } of [maker, other]) {
      assert.ok(isLockError(error), `${error.name} is not recognised`);
      assert.ok(isLockError(error, error.code), `${error.name} is not recognised by ${error.code}`);
    }
  }
  assert.ok(
    other.isLockError(
      thrownBy(() => maker.lockKey`order:${undefined}`),
      'LOCK_KEY',
    ),
  );
}

/** Creates one error of each class. Constructors that expect a message convert the argument to a string. */
function errorsOf(build) {
  return Object.values(build)
    .filter((value) => typeof value === 'function' && value.prototype instanceof Error && value.name.endsWith('Error'))
    .map((Class) => new Class({ key: 'order:1', waited: 0 }));
}

function thrownBy(body) {
  try {
    body();
  } catch (error) {
    return error;
  }
  throw new Error('nothing was thrown');
}
