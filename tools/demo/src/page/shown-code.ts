import { NotFoundException } from '@nestjs/common';
import { readFile } from 'node:fs/promises';
import type { ScenarioName } from '../harness/demo-contract.js';

const SALE = 'sample-app/src/flash-sale/flash-sale.service.ts';
const STOCK = 'sample-app/src/flash-sale/stock.repository.ts';
const CALLBACK = 'sample-app/src/payment-callback/payment-callback.service.ts';
const SHIPMENTS = 'sample-app/src/payment-callback/shipment.repository.ts';
const UNIQUE_INDEX = 'sample-app/src/database/schema.ts#one_shipment_per_order';
const JOBS = 'sample-app/src/cluster-cron/report.service.ts';
const BILLING = 'sample-app/src/cluster-cron/billing.service.ts';
const INVOICES = 'sample-app/src/cluster-cron/invoice.repository.ts';
const TRANSFER = 'sample-app/src/points/transfer.service.ts';
const SETTLEMENT = 'sample-app/src/points/settlement.service.ts';
const ACCOUNTS = 'sample-app/src/points/account.repository.ts';
const FLAWED_SALE = 'tools/demo/src/instance/flawed-sale.controller.ts';
const FLAWED_CALLBACK = 'tools/demo/src/instance/flawed-callback.controller.ts';
const UNCONSTRAINED = 'tools/demo/src/instance/unconstrained-shipment.repository.ts';
const FLAWED_JOBS = 'tools/demo/src/instance/flawed-report.service.ts';
const FLAWED_POINTS = 'tools/demo/src/instance/flawed-points.controller.ts';

/** The methods and the indexes behind each protection. */
export const METHODS: Readonly<Record<ScenarioName, Readonly<Record<string, readonly string[]>>>> = {
  'flash-sale': {
    unprotected: [`${FLAWED_SALE}#buyUnprotected`],
    'local-mutex': [`${FLAWED_SALE}#buyWithLocalMutex`, `${FLAWED_SALE}#buyUnprotected`],
    lock: [`${SALE}#buyLocked`],
    'lock-holder-killed': [`${SALE}#buyLocked`],
    buckets: [`${SALE}#buyFromBucket`, `${SALE}#tryBucket`, `${SALE}#buyLocked`],
    update: [`${SALE}#buyByUpdate`, `${STOCK}#take`, `${STOCK}#putBack`],
  },
  'payment-callback': {
    unprotected: [`${FLAWED_CALLBACK}#onPaidUnprotected`, `${UNCONSTRAINED}#add`],
    'without-lock': [`${FLAWED_CALLBACK}#onPaidWithoutLock`, `${SHIPMENTS}#addOnce`, `${SHIPMENTS}#add`, UNIQUE_INDEX],
    'without-record': [`${FLAWED_CALLBACK}#onPaidWithoutRecord`, `${SHIPMENTS}#add`, UNIQUE_INDEX],
    'without-constraint': [
      `${FLAWED_CALLBACK}#onPaidWithoutConstraint`,
      `${SHIPMENTS}#addOnce`,
      `${UNCONSTRAINED}#add`,
    ],
    'all-layers': [`${CALLBACK}#onPaid`, `${SHIPMENTS}#addOnce`, `${SHIPMENTS}#add`, UNIQUE_INDEX],
  },
  'cluster-cron': {
    plain: [`${FLAWED_JOBS}#sendEverywhere`],
    'one-instance': [`${JOBS}#sendReport`],
    'without-overlapping': [`${FLAWED_JOBS}#importSlowly`],
    'instance-killed': [`${JOBS}#sendReport`],
    'instance-paused': [`${JOBS}#sendReport`],
    'instance-stopped': [`${JOBS}#sendReport`],
    outage: [`${FLAWED_JOBS}#billAtMostOnce`],
    durable: [`${BILLING}#bill`, `${INVOICES}#addOnce`],
  },
  transfer: {
    unprotected: [`${FLAWED_POINTS}#transferUnprotected`],
    'one-by-one': [`${FLAWED_POINTS}#transferOneByOne`],
    together: [`${TRANSFER}#transfer`],
  },
  settlement: {
    'fixed-ttl': [`${FLAWED_POINTS}#settleWithFixedTtl`, `${FLAWED_POINTS}#settleUnfenced`],
    renewed: [`${FLAWED_POINTS}#settleWithRenewal`, `${FLAWED_POINTS}#settleUnfenced`],
    paused: [`${FLAWED_POINTS}#settleWithRenewal`, `${FLAWED_POINTS}#settleUnfenced`],
    fenced: [`${SETTLEMENT}#settle`, `${ACCOUNTS}#readPointsFenced`, `${ACCOUNTS}#exchange`],
  },
};

/** Reads the source code of the methods that implement a strategy. */
export async function codeOf(scenario: string, protection: string): Promise<string> {
  const places = (METHODS as Partial<Record<string, (typeof METHODS)[ScenarioName]>>)[scenario]?.[protection];
  if (places === undefined) throw new NotFoundException(`There is no strategy "${scenario}/${protection}".`);
  const methods = places.map(async (place) => {
    const [file, name] = place.split('#') as [string, string];
    return (place === UNIQUE_INDEX ? statementIn : methodIn)(await readFile(file, 'utf8'), name);
  });
  return (await Promise.all(methods)).join('\n\n');
}

/** Extracts a method with its comment and decorators. It relies on Prettier indenting class members by two spaces. */
function methodIn(source: string, name: string): string {
  const members = source.split(/\n\n(?= {2}\S)/);
  const found = members.find((member) => new RegExp(`^ {2}(private |override )?(async )?${name}\\(`, 'm').test(member));
  if (found === undefined) throw new Error(`There is no method ${name}() to be shown.`);
  return found
    .replace(/\n}\n[^]*$/, '')
    .replace(/^ {2}/gm, '')
    .trimEnd();
}

function statementIn(source: string, name: string): string {
  const [, statement] = new RegExp(`'(CREATE .*${name}.*)'`).exec(source) ?? [];
  if (statement === undefined) throw new Error(`There is no statement for ${name} to be shown.`);
  return `// In the schema:\n${statement};`;
}
