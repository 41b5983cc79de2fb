import { answerCalls } from './answer-calls.js';
import type { Moment } from './crash-worker.process.js';
import { startPayments } from './payments.js';

let dying: Moment | undefined;
const payments = await startPayments(JSON.parse(process.argv[2]!) as string, (moment) => {
  if (moment === dying) process.kill(process.pid, 'SIGKILL');
});
answerCalls({
  handle: (moment: Moment, by: 'transaction' | 'decorator', key: string) => {
    dying = moment;
    return payments.pay(by, key);
  },
});
