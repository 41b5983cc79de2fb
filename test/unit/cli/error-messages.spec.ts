import { describe, expect, it } from '@jest/globals';
import { describeError, explainOpenError } from '../../../lib/cli/error-messages.js';
import { errorOf, LockOptionsError, LockUnavailableError, OR_PASS_CLIENT } from '../../../lib/core/errors/index.js';

const NO_CLIENT = 'This tool takes no client or pool. Use LockService or the inspector in the application.';
const needsPool = () => errorOf(LockOptionsError, ['A mode is off. ', { kind: 'client', text: 'Pass a pool.' }]);

describe('an error with a remedy that only an application can follow', () => {
  it('gives each reader its own advice', () => {
    const error = errorOf(LockOptionsError, ['Install x', OR_PASS_CLIENT, '. (not\nfound)']);

    expect(error.message).toBe('Install x, or pass a client. (not\\u000afound)');
    expect(describeError(error)).toBe('Install x. (not\\u000afound)');
  });

  it("has the command line's advice also where another error quotes it", () => {
    const cause = needsPool();
    const error = new LockUnavailableError(`Could not release "a": ${cause.message}`, { cause });

    expect(describeError(error)).toBe(`Could not release "a": A mode is off. ${NO_CLIENT}`);
  });

  it('gets no further advice on the options of the command line', () => {
    expect(() => explainOpenError(needsPool())).toThrow(/^A mode is off\. Pass a pool\.$/);
  });
});
