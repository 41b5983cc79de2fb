import { LockOptionsError } from './errors/index.js';
import { detailOf } from './errors/lock.error.js';

/** The outcome of importing a package: its exports, or the error. */
export type Imported = { readonly names: object } | { readonly failure: unknown; readonly isOutdated?: true };

/** An optional peer dependency, which is loaded on demand. */
export interface OptionalPackage {
  readonly name: string;
  /** The name of one export, used to check that the right module was loaded. */
  readonly exports: string;
  readonly load: () => Promise<Imported>;
  readonly minimum?: MinimumVersion | undefined;
}

/**
 * The oldest supported version of a package. `package.json` accepts every version of an optional peer, because a range would also block the
 * installation in an application that uses the package for something else.
 */
export interface MinimumVersion {
  readonly version: string;
  /** An export that older versions lack. A bundled package has no `package.json` to read its version from. */
  readonly exports: string;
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
  minimum?: MinimumVersion,
): OptionalPackage {
  const imported = (): Promise<Imported> =>
    load((error) => Promise.reject(error)).then(
      (names) => ({ names }),
      (failure: unknown) => ({ failure }),
    );
  return { name, exports, load: imported, minimum };
}

/**
 * Loads a package if it is installed in a supported version.
 *
 * @throws LockOptionsError if it is installed but fails to load
 */
export async function findPackage(place: string, { name, exports, load, minimum }: OptionalPackage): Promise<Imported> {
  const imported = await load();
  if ('failure' in imported) {
    if (isMissing(name, imported.failure)) return imported;
    // The cause has the further lines, such as Node's require stack.
    throw notLoaded(place, name, detailOf(imported.failure).replace(/\n.*/s, ''), imported.failure);
  }
  // If Node cannot detect the named exports of a CommonJS package, they are on its default export.
  const { default: inner } = imported.names as { default?: object };
  const exporting = (wanted: string) => [imported.names, inner].find((each) => each && wanted in each);
  if (minimum && !exporting(minimum.exports)) {
    const message = `${place}: the installed ${name} is too old. Install ${name} ${minimum.version} or later.`;
    return { failure: new LockOptionsError(message), isOutdated: true };
  }
  const names = exporting(exports);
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
  if ('failure' in found)
    throw found.isOutdated ? found.failure : new LockOptionsError(`${place}: ${advice}`, found.failure);
  return found.names as Names;
}

/** Returns whether the package itself is missing, as opposed to one of its dependencies. */
function isMissing(name: string, error: unknown): boolean {
  const { code } = Object(error) as { code?: unknown };
  return (code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND') && detailOf(error).includes(`'${name}'`);
}

function notLoaded(place: string, name: string, reason: string, cause?: unknown): LockOptionsError {
  return new LockOptionsError(`${place}: ${name} could not be loaded: ${reason}`, cause);
}
