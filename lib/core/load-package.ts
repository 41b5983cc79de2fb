import { LockOptionsError } from './errors/index.js';

/** What the import of a package gave. */
export type Imported = { readonly names: object } | { readonly failure: unknown };

/** A package that only those install who use it. */
export interface OptionalPackage {
  readonly name: string;
  /** One name that it exports. */
  readonly exports: string;
  readonly load: () => Promise<Imported>;
}

/**
 * @param exports one name that it exports
 * @param load imports it inside a `try`: a bundler that does not find the package then goes on without it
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

/** Loads a package where it is installed. @throws LockOptionsError when it is installed and cannot be loaded */
export async function findPackage(place: string, { name, exports, load }: OptionalPackage): Promise<Imported> {
  const imported = await load();
  if ('failure' in imported) {
    if (isMissing(name, imported.failure)) return imported;
    throw notLoaded(place, name, reasonOf(imported.failure), imported.failure);
  }
  // A CommonJS package has its names on the default export where the loader did not find them.
  const { default: inner } = imported.names as { default?: object };
  const names = [imported.names, inner].find((each) => each && exports in each);
  if (!names) throw notLoaded(place, name, `it exports no ${exports}`);
  return { names };
}

/** Loads a package that is needed. @param advice what the error says where it is not installed */
export async function loadPackage<Names extends object>(
  place: string,
  wanted: OptionalPackage,
  advice: string,
): Promise<Names> {
  const found = await findPackage(place, wanted);
  if ('failure' in found) throw new LockOptionsError(`${place}: ${advice}`, found.failure);
  return found.names as Names;
}

/** Not installed, as opposed to installed without something that it needs itself. */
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
