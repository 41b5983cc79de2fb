import { LockOptionsError } from './errors/index.js';

/** The outcome of importing a package: its exports, or the error. */
export type Imported = { readonly names: object } | { readonly failure: unknown };

/** An optional peer dependency, which is loaded on demand. */
export interface OptionalPackage {
  readonly name: string;
  /** The name of one export, used to check that the right module was loaded. */
  readonly exports: string;
  readonly load: () => Promise<Imported>;
}

/**
 * Declares an optional peer dependency.
 *
 * @param exports the name of one export of the package
 * @param load imports the package inside a `try`, so that a bundler ignores it if it is missing
 */
export function optionalPackage(
  name: string,
  exports: string,
  load: (rethrow: (error: unknown) => Promise<never>) => Promise<object>,
): OptionalPackage {
  const imported = (): Promise<Imported> =>
    load((error) => Promise.reject(error)).then(
      (names) => ({ names }),
      (failure: unknown) => ({ failure }),
    );
  return { name, exports, load: imported };
}

/**
 * Loads a package if it is installed.
 *
 * @throws LockOptionsError if it is installed but fails to load
 */
export async function findPackage(place: string, { name, exports, load }: OptionalPackage): Promise<Imported> {
  const imported = await load();
  if ('failure' in imported) {
    if (isMissing(name, imported.failure)) return imported;
    throw notLoaded(place, name, reasonOf(imported.failure), imported.failure);
  }
  // If Node cannot detect the named exports of a CommonJS package, they are on its default export.
  const { default: inner } = imported.names as { default?: object };
  const names = [imported.names, inner].find((each) => each && exports in each);
  if (!names) throw notLoaded(place, name, `it exports no ${exports}`);
  return { names };
}

/**
 * Loads a required package.
 *
 * @param advice the error message for when the package is not installed
 */
export async function loadPackage<Names extends object>(
  place: string,
  wanted: OptionalPackage,
  advice: string,
): Promise<Names> {
  const found = await findPackage(place, wanted);
  if ('failure' in found) throw new LockOptionsError(`${place}: ${advice}`, found.failure);
  return found.names as Names;
}

/** Returns whether the package itself is missing, as opposed to one of its dependencies. */
function isMissing(name: string, error: unknown): boolean {
  const { code } = Object(error) as { code?: unknown };
  return (code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND') && reasonOf(error).includes(`'${name}'`);
}

function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function notLoaded(place: string, name: string, reason: string, cause?: unknown): LockOptionsError {
  return new LockOptionsError(`${place}: ${name} could not be loaded: ${reason}`, cause);
}
