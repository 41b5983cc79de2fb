export * from './duration.js';
export * from './lock-options.js';
export * from './read-options.js';
export { hasMethod, isObject, methodsMissing, optionError, type Rule, type RulesFor, type Values } from './rules.js';
export * as rules from './rules.js';
export * from './server-url.js';
