export { LockInspectorModule } from './inspector.module.js';
export type { InspectorRoute, LockInspectorOptions } from './inspector-options.js';
