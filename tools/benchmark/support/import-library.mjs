import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { root } from '../../shared/root.mjs';

/** Imports an entry point, such as `/redis`, from the library in `folder`. */
export function importLibrary(subpath, folder = root) {
  // A package resolves its own name through its exports, before it searches node_modules.
  const file = createRequire(join(folder, 'package.json')).resolve(`nestjs-distributed-lock${subpath}`);
  return import(pathToFileURL(file));
}
