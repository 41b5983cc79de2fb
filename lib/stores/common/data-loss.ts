import { LockOptionsError } from '../../core/errors/index.js';
import { rules, type RulesFor } from '../../core/options/index.js';
import { isDevelopment } from '../../utils/environment.js';

/** The option of every store whose server can be set up to forget what it has granted. */
export interface DataLossOptions {
  /**
   * Whether to open on a server that is set up to lose locks or records, such as a Redis that evicts keys, or that
   * hides whether it is. A lock can then be granted twice, and a completed call can run again. Without it, the store
   * opens on such a server only if `NODE_ENV` is `development` or `test`, with a warning.
   * @default false
   */
  readonly allowDataLoss?: boolean | undefined;
}

export const DATA_LOSS_RULES = {
  allowDataLoss: rules.withDefault(false, rules.bool),
} satisfies RulesFor<DataLossOptions>;

/** What follows when a server loses what a store keeps on it. */
export const EFFECT_OF_LOSS = {
  locks: 'a held lock can be granted again',
  records: 'a completed call can run again',
  'progress of durable jobs': 'a tick can be lost or run again',
} as const;

/** A configuration under which a crash of the server loses recent writes. */
export interface LossySetting {
  /** What the server has, such as `fsync = off`. */
  readonly setting: string;
  /** The change that prevents the loss, as a sentence without its full stop. */
  readonly fix: string;
}

/** @param server the product and its address */
export function crashRisk(server: string, keeps: keyof typeof EFFECT_OF_LOSS, { setting, fix }: LossySetting): string {
  const loss = `a crash of the server loses the latest ${keeps}`;
  return `${server} has ${setting}, so ${loss}, and ${EFFECT_OF_LOSS[keeps]}. ${fix}.`;
}

/**
 * Applies the rule for unsafe servers, and returns the warnings to log.
 *
 * @param risks for each setting that can lose locks or records: what follows from it, and its fix, in full sentences
 * @param callSite the name of the store's factory
 * @throws LockOptionsError if there is a risk that is not accepted
 */
export function checkRisks(
  risks: readonly string[],
  { allowDataLoss }: DataLossOptions,
  callSite: string,
): readonly string[] {
  if (allowDataLoss) return [];
  if (risks.length > 0) refuseUnlessDevelopment(callSite, risks.join(' '), 'To accept the risk', 'allowDataLoss');
  // A schema of ConfigModule may have set it, without the user's knowledge.
  return risks.map((risk) => `${risk} This is accepted only because NODE_ENV is ${process.env['NODE_ENV']}.`);
}

/**
 * Refuses a set-up that is safe only on a developer's machine or in a test.
 *
 * @param reason the start of the sentence that names `option`, the way past the refusal
 * @throws LockOptionsError
 */
export function refuseUnlessDevelopment(callSite: string, problem: string, reason: string, option: string): void {
  if (isDevelopment()) return;
  throw new LockOptionsError(
    `${callSite}: ${problem} ${reason}, pass ${option}: true to ${callSite}(). ` +
      "On a developer's machine or in a test, you can set NODE_ENV to development or test instead.",
  );
}
