import Sequencer from '@jest/test-sequencer';

/** The folders of the specs that take longest. Many of their files are short, because they only call a shared suite. */
const LONG = /\/test\/(.+\/)?(simulation|conformance|faults|browser|package)\//;

const isLong = ({ path }) => Number(LONG.test(path));

/**
 * Starts the long specs first. Without the durations of an earlier run Jest goes by file size, and would leave them
 * until the other workers have nothing to do.
 */
export default class LongestFirst extends Sequencer {
  sort(tests) {
    return super.sort(tests).sort((a, b) => isLong(b) - isLong(a));
  }
}
