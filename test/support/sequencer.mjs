import Sequencer from '@jest/test-sequencer';

const isContract = ({ path }) => Number(path.includes('/test/contract/'));

/**
 * Starts the contract specs first. They take longest, but without the durations of an earlier run Jest goes by file
 * size, and would leave them until the other workers have nothing to do.
 */
export default class ContractFirst extends Sequencer {
  sort(tests) {
    return super.sort(tests).sort((a, b) => isContract(b) - isContract(a));
  }
}
