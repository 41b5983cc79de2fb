export { LockInspectorModule } from './inspector.module.js';
export type { InspectorRoute, LockInspectorModuleAsyncOptions, LockInspectorOptions } from './inspector-options.js';
