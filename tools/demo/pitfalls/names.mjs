/** The five, in the order of docs/concepts/pitfalls.md. Each is a file of this folder. */
export const NAMES = ['set-then-expire', 'bare-delete', 'short-ttl', 'needless-lock', 'failover'];
