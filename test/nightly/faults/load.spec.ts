import { LOAD_PROFILES, testLoad } from '../../faults/suite/short-profiles.js';

testLoad(LOAD_PROFILES.nightly);
