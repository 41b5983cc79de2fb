import type { ScenarioName } from '../demo/demo.contract.js';

/** What goes wrong without protection, and why. */
export const WHY: Readonly<Record<ScenarioName, string>> = {
  'flash-sale':
    'Each instance reads the stock, lets the buyer pay, and writes what is left. Others buy in between, so more pieces are sold than there are.',
  'payment-callback':
    'The payment provider sends its notice several times, to several instances at once. Each of them finds an order that is not shipped yet, and ships it.',
  'cluster-cron': '@Cron knows its own process only. With three instances the report is sent three times a tick.',
  points:
    'Two transfers read the same balance, and the second overwrites what the first has written. A settlement that takes longer than its lock meets the next one.',
};
