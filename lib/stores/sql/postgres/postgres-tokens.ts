/** The quoted names of the sequence and of the function that draws from it. */
export interface TokenNames {
  readonly fence: string;
  readonly nextToken: string;
}

/** Returns an SQL expression for the next fencing token, as text. Evaluate it only while the lock is held. */
export function drawToken({ nextToken, fence }: TokenNames): string {
  return `${nextToken}('${fence}')::text`;
}
