import { redisStore } from 'nestjs-distributed-lock/redis';
import { oursOn } from '../support/locks-app.mjs';

export const ours = ({ redisUrl }) => oursOn(redisStore({ url: redisUrl, prefix: 'bench' }));

/** Each release gives the key to the caller who has waited longest, in whichever process. */
export const oursWithoutHandOff = ({ redisUrl }) =>
  oursOn(redisStore({ url: redisUrl, prefix: 'bench-fair' }), { handOff: { max: 0 } });
