/** What follows when a server loses what a store keeps on it. */
export const EFFECT_OF_LOSS = {
  locks: 'a held lock can be granted again',
  records: 'a completed call can run again',
} as const;

/** A configuration under which a crash of the server loses recent writes. */
export interface LossySetting {
  /** What the server has, such as `synchronous_commit = off`. */
  readonly setting: string;
  /** The change that prevents the loss, as a sentence without its full stop. */
  readonly fix: string;
}

/** @param server the product and its address */
export function crashRisk(server: string, keeps: 'locks' | 'records', { setting, fix }: LossySetting): string {
  const loss = `a crash of the server loses the latest ${keeps}`;
  return `${server} has ${setting}, so ${loss}, and ${EFFECT_OF_LOSS[keeps]}. ${fix}.`;
}
