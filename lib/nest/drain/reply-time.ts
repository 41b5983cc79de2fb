/** The time to send the last replies of a microservice, or to acknowledge the last messages. */
const REPLY_TIME_MS = 250;

/**
 * Chooses the moment without work at which the process ends.
 *
 * The reply time counts only from the first such moment, because a busy consumer never leaves a gap that long. The
 * process then ends in the middle of a gap: at its start, the consumer has yet to acknowledge its finished work.
 */
export class ReplyTime {
  #endsAt: number | undefined;
  #gapStart: number | undefined;
  #gapLength = 0;
  #previousGapLength = 0;

  /** Records a poll, and returns whether the process can end now. */
  hasPassed(now: number, isIdle: boolean): boolean {
    if (!isIdle) {
      this.#gapStart = undefined;
      this.#previousGapLength = this.#gapLength;
      return false;
    }
    this.#endsAt ??= now + REPLY_TIME_MS;
    this.#gapLength = now - (this.#gapStart ??= now);
    return now >= this.#endsAt && this.#gapLength >= this.#previousGapLength / 2;
  }
}
