// Imported, because Jest and Vitest can replace the global function before the package is loaded.
import { setImmediate } from 'node:timers';

/** Node's own `setImmediate()`, also under a test's fake timers. Captured, because Sinon replaces the export too. */
export const atEndOfTurn: (callback: () => void) => void = setImmediate;

export const endOfTurn = (): Promise<void> => new Promise((resolve) => atEndOfTurn(resolve));
