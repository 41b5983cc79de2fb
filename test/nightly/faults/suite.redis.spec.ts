import { FAULT_PROFILES, testFaults } from '../../faults/suite/short-profiles.js';

testFaults(FAULT_PROFILES.nightly);
