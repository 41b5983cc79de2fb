export { checkKey, checkKeys, checkText } from './check-key.js';
export {
  keyResolver,
  literalKeyWarnings,
  readsRequest,
  type Call,
  type KeySource,
  type MethodInfo,
  type ResolveKeys,
} from './key-resolver.js';
export type { KeyValue } from './key-value.js';
export { lockKey } from './lock-key.js';
export { keepParameters } from './parameters.js';
export { NameTemplate } from './name-template.js';
