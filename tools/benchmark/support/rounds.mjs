import { setTimeout as sleep } from 'node:timers/promises';

/** ms until ours has switched its async context off. Until then, the promises of the next contestant would be slower. */
const SWITCHING_OFF = 110;

export const contextSwitchedOff = () => sleep(SWITCHING_OFF);
