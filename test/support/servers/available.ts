// A spec with cases for several servers registers only those for which `hasServer(name)` is true.
export { hasServer } from './binaries.mjs';
