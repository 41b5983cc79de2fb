import { RESP_TYPES } from 'redis';

// Bytes for texts, texts for numbers: what node-redis makes of the types that a server answers with.
const typeMapping = {
  [RESP_TYPES.NUMBER]: String,
  [RESP_TYPES.BLOB_STRING]: Buffer,
  [RESP_TYPES.SIMPLE_STRING]: Buffer,
};

/** What a client of node-redis may be configured to make of replies: text as buffers, and numbers as text. */
export const ALL_MAPPED = { commandOptions: { typeMapping } };

const nodeRedis = {
  'RESP 2': { RESP: 2 },
  'RESP 3': { RESP: 3 },
  'a type mapping': ALL_MAPPED,
};

/** Options of the client libraries that change the form of a reply. */
export function redisSettings(family: string): Readonly<Record<string, object>> {
  return family.startsWith('redis')
    ? nodeRedis
    : { stringNumbers: { stringNumbers: true }, 'no offline queue': { enableOfflineQueue: false } };
}
