import { LockOptionsError } from '../../core/errors/index.js';
import { rules, type RulesFor } from '../../core/options/index.js';
import { isDevelopment } from '../../utils/environment.js';

/** The option of every store whose server can be configured to lose data. */
export interface DataLossOptions {
  /**
   * Whether to open on a server that may lose locks or records, such as a Redis that evicts keys or hides its settings.
   * A lock can then be granted twice, and a completed call can run again. Without this option, such a server is
   * accepted only if `NODE_ENV` is `development` or `test`.
   * @default false
   */
  readonly allowDataLoss?: boolean | undefined;
}

export const DATA_LOSS_RULES = {
  allowDataLoss: rules.withDefault(false, rules.bool),
} satisfies RulesFor<DataLossOptions>;

export const EFFECT_OF_LOSS = {
  locks: 'a held lock can be granted again',
  records: 'a completed call can run again',
  'progress of durable jobs': 'a tick can be lost or run again',
} as const;

/** A configuration under which a crash of the server loses recent writes. */
export interface LossySetting {
  /** Such as `fsync = off`. */
  readonly setting: string;
  /** A sentence without its full stop. */
  readonly fix: string;
}

/** @param server the product and its address */
export function crashRisk(server: string, keeps: keyof typeof EFFECT_OF_LOSS, { setting, fix }: LossySetting): string {
  const loss = `a crash of the server loses the latest ${keeps}`;
  return `${server} has ${setting}, so ${loss}, and ${EFFECT_OF_LOSS[keeps]}. ${fix}.`;
}

/**
 * Refuses a server with `risks`, unless they are accepted. Returns the warnings to log.
 * @param risks the effect and the fix of each unsafe setting, in full sentences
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

/** Refuses a set-up outside development and tests. `reason` begins the sentence that suggests `option`. */
export function refuseUnlessDevelopment(callSite: string, problem: string, reason: string, option: string): void {
  if (isDevelopment()) return;
  throw new LockOptionsError(
    `${callSite}: ${problem} ${reason}, pass ${option}: true to ${callSite}(). ` +
      "On a developer's machine or in a test, you can set NODE_ENV to development or test instead.",
  );
}
