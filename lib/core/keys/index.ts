export { canonicalKey, mapIds } from './canonical-key.js';
export { declaredName } from './foreign-placeholders.js';
export {
  keyResolver,
  readsRequest,
  unreadParameters,
  type Call,
  type KeySource,
  type MethodInfo,
  type ResolveKeys,
} from './key-resolver.js';
export { mayBePartial, readableKey } from './listed-key.js';
export {
  checkKey,
  checkKeys,
  checkLength,
  checkText,
  CLAIM_PREFIX,
  lockKey,
  MAX_KEY_LENGTH,
  refuseUnsafeInteger,
  type KeyValue,
} from './lock-key.js';
export { keepParameters } from './parameters.js';
export { NameTemplate } from './template.js';
export { isPattern, searchAsTyped, typeable, unescaped, withoutNamespace, withoutWildcard } from './typed-key.js';
