import { readFile } from 'node:fs/promises';
import type { ScenarioName } from '../demo/demo.contract.js';

const SALE = 'flash-sale/flash-sale.service.ts';
const CALLBACK = 'payment-callback/payment-callback.service.ts';
const JOBS = 'cluster-cron/report.service.ts';
const TRANSFER = 'points/transfer.service.ts';
const SETTLEMENT = 'points/settlement.service.ts';

/** The methods behind each protection: those that a reader would copy. */
const METHODS: Readonly<Record<ScenarioName, Readonly<Record<string, readonly string[]>>>> = {
  'flash-sale': {
    unprotected: [`${SALE}#buyUnprotected`, `${SALE}#lookPayWrite`],
    'local-mutex': [`${SALE}#buyWithLocalMutex`, `${SALE}#lookPayWrite`],
    lock: [`${SALE}#buyLocked`, `${SALE}#lookPayWrite`],
    'lock-holder-killed': [`${SALE}#buyLocked`, `${SALE}#lookPayWrite`],
    buckets: [`${SALE}#buyFromBucket`, `${SALE}#tryBucket`, `${SALE}#buyLocked`],
    update: [`${SALE}#buyByUpdate`, 'flash-sale/stock.repository.ts#take', 'flash-sale/stock.repository.ts#putBack'],
  },
  'payment-callback': {
    unprotected: [`${CALLBACK}#onPaidUnprotected`, `${CALLBACK}#lookAskShip`],
    'without-lock': [`${CALLBACK}#onPaidWithoutLock`, 'payment-callback/shipment.repository.ts#addOnce'],
    'without-record': [`${CALLBACK}#onPaidWithoutRecord`, `${CALLBACK}#lookAskShip`],
    'without-constraint': [`${CALLBACK}#onPaid`, 'payment-callback/shipment.repository.ts#addOnce'],
    'all-layers': [`${CALLBACK}#onPaid`, 'payment-callback/shipment.repository.ts#addOnce'],
  },
  'cluster-cron': {
    plain: [`${JOBS}#sendEverywhere`],
    'one-instance': [`${JOBS}#sendOnce`],
    'without-overlapping': [`${JOBS}#importOrders`],
    'owner-killed': [`${JOBS}#sendOnce`],
    'owner-paused': [`${JOBS}#sendOnce`],
    'owner-stopped': [`${JOBS}#sendOnce`],
  },
  points: {
    'transfer-unprotected': [`${TRANSFER}#transferUnprotected`, `${TRANSFER}#lookCheckWrite`],
    'transfer-one-by-one': [`${TRANSFER}#transferWithOneLockAfterTheOther`],
    'transfer-together': [`${TRANSFER}#transfer`, `${TRANSFER}#lookCheckWrite`],
    'settle-fixed-ttl': [`${SETTLEMENT}#settleWithFixedTtl`],
    'settle-renewed': [`${SETTLEMENT}#settle`],
    'settle-paused': [`${SETTLEMENT}#settle`],
    'settle-fenced': [
      `${SETTLEMENT}#settleFenced`,
      'points/account.repository.ts#claimPoints',
      'points/account.repository.ts#exchangeFenced',
    ],
  },
};

const folder = new URL('../../src/', import.meta.url);

/** The source of the methods behind a protection, as it is now. */
export async function codeOf(scenario: ScenarioName, protection: string): Promise<string> {
  const methods = (METHODS[scenario][protection] ?? []).map(async (place) => {
    const [file, name] = place.split('#') as [string, string];
    return methodIn(await readFile(new URL(file, folder), 'utf8'), name);
  });
  return (await Promise.all(methods)).join('\n\n');
}

/** A method with its comment and its decorators. Prettier sees to it that members of a class begin and end two spaces from the left. */
function methodIn(source: string, name: string): string {
  const members = source.split(/\n\n(?= {2}\S)/);
  const found = members.find((member) => new RegExp(`^ {2}(private )?(async )?${name}\\(`, 'm').test(member));
  if (found === undefined) throw new Error(`There is no method ${name}() to be shown.`);
  return found
    .replace(/\n}\n[^]*$/, '')
    .replace(/^ {2}/gm, '')
    .trimEnd();
}
