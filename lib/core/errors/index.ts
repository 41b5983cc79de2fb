export * from './error-classes.js';
export * from './lock-error.js';
export * from './message-parts.js';
