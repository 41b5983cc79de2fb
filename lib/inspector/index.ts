export { LockInspectorModule } from './inspector.module.js';
export type { InspectorGuard, InspectorRoute, LockInspectorOptions } from './inspector-options.js';
