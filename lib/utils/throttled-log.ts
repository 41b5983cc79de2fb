/** An outage fails every call and renewal, which would flood the log. */
const LOG_INTERVAL_MS = 10_000;

/** Logs at most one line of each kind per interval. Kinds are never evicted, so there must be few. */
export function throttledLog(write: (line: string) => void): (kind: string, line: () => string) => void {
  const history = new Map<string, { readonly since: number; suppressed: number }>();
  return (kind, line) => {
    const now = performance.now();
    const last = history.get(kind);
    if (last !== undefined && now - last.since < LOG_INTERVAL_MS) {
      last.suppressed += 1;
      return;
    }
    history.set(kind, { since: now, suppressed: 0 });
    const suppressed = last?.suppressed ?? 0;
    write(suppressed === 0 ? line() : `${line()} (${suppressed} more suppressed since the last such message)`);
  };
}
