import { answerCalls } from '../../support/workers/answer-calls.js';
import { startPayments, type Moment } from './payments.js';

export type Commands = typeof commands;

let dying: Moment | undefined;
const payments = await startPayments(JSON.parse(process.argv[2]!) as string, (moment) => {
  if (moment === dying) process.kill(process.pid, 'SIGKILL');
});
const commands = {
  dieAt: (moment: Moment, by: 'transaction' | 'decorator', key: string) => {
    dying = moment;
    return payments.pay(by, key);
  },
};
answerCalls(commands);
