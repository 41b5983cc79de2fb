export { FencingHeaderError, LockFencedError } from '../core/errors/index.js';
export type { SqlDialect } from '../sql/dialect.js';
export type { SqlAdapter, SqlClient } from '../sql/executor.js';
export type { Fenced } from './fence.js';
export { fencingFrom, fencingHeaders, type HeadersLike, type RemoteFence } from './http-fence.js';
export { fencedKey, type FenceClient, type FencedKey, type FencedKeyOptions } from './redis-fence.js';
export { fencedRow, type FencedRow, type FencedRowOptions } from './sql-fence.js';
