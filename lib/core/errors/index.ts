export * from './error-classes.js';
export * from './lock-error.js';
