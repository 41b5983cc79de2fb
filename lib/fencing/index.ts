export { FencingHeaderError, LockFencedError } from '../core/errors/index.js';
export type { SqlAdapter, SqlClient, SqlDialect } from '../sql-access/libraries/common/client.js';
export type { Fenced } from './fence.js';
export { fencingFrom, fencingHeaders, type HeadersLike, type RemoteFence } from './http-fence.js';
export { fencedKey, type FencedKey, type FencedKeyOptions } from './redis-fence.js';
export { fencedRow, type FencedRow, type FencedRowOptions } from './sql-fence.js';
