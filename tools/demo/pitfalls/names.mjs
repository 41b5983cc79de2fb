/** The pitfalls, in the order of docs/concepts/pitfalls.md. Each has a script in this folder. */
export const NAMES = ['set-then-expire', 'bare-delete', 'short-ttl', 'needless-lock', 'failover'];
