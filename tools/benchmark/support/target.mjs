// Table cells that show a target for a ratio, and whether it was met.
const verdict = (isMet) => (isMet ? 'met' : 'MISSED');

export const atLeast = (target, ratio) => `≥ ${target} ×: ${verdict(ratio >= target)}`;
export const atMost = (target, ratio) => `≤ ${target} ×: ${verdict(ratio <= target)}`;
export const none = (count) => `0: ${verdict(count === 0)}`;
