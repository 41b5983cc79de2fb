import type { TableUser } from '../../sql-access/tables/table-errors.js';
import { section } from '../../utils/pages.js';
import { checkRisks, EFFECT_OF_LOSS, type DataLossOptions } from '../common/data-loss.js';

const LIKELY_CAUSE =
  "The likely cause is an ORM's schema tool or generated migration, which drops tables that have no entity. " +
  `To exclude them, see ${section('Schema tools', 'guides/sql-libraries.md')}.`;

const RECOVERY = {
  locks: 'Once the calls that held its locks have ended, restart an instance, which creates the table',
  records: 'Restore the table from a backup. To go on without its records, restart an instance, which creates it',
};

/** The objects that have disappeared while a store was running. */
interface Dropped {
  readonly names: readonly string[];
  readonly description: string;
}

/**
 * Throws unless a running store may recreate objects, and returns the warning to log once it has. The queue and the
 * counters hold no grant, so they are always restored.
 */
export function checkRecreation({ callSite, set }: TableUser, dropped: Dropped, options: DataLossOptions): string {
  const keeps = set.feature === 'locks' ? 'locks' : 'records';
  const { description } = dropped;
  const recreated = `${callSite} has recreated ${description}, which disappeared while the store was running.`;
  if (!dropped.names.includes(set.tables.lock)) return `${recreated} ${LIKELY_CAUSE}`;
  const loss = `Its ${keeps} are lost, so with an empty table, ${EFFECT_OF_LOSS[keeps]}.`;
  const risk = `${description} disappeared while the store was running. ${loss} ${RECOVERY[keeps]}. ${LIKELY_CAUSE}`;
  checkRisks([risk], options, callSite);
  return `${recreated} ${loss} ${LIKELY_CAUSE}`;
}
