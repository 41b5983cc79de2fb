import { Batcher as CommonBatcher } from '../../common/batcher.js';
import type { RunSql } from '../statement.js';

/** A batcher whose operations receive an SQL connection. */
export class Batcher<Call extends { readonly key: string }, Result> extends CommonBatcher<Call, Result, RunSql> {}
