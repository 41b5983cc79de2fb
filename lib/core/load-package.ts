import { detailOf, errorOf, LockOptionsError, type MessagePart } from './errors/index.js';

export type Imported = { readonly names: object } | { readonly failure: unknown };

/** An optional peer dependency, which is loaded on demand. */
export interface OptionalPackage {
  readonly name: string;
  /** One export, which shows that the right module was loaded. */
  readonly exports: string;
  readonly load: () => Promise<Imported>;
  readonly minimum?: MinimumVersion | undefined;
}

/**
 * Checked at run time, because a range in `package.json` would also block the installation in an application that uses
 * the package for something else.
 */
interface MinimumVersion {
  readonly version: string;
  /** An export that older versions lack. A bundled package has no `package.json` to read its version from. */
  readonly exports: string;
}

/** @param load imports the package inside a `try`, so that a bundler ignores it if it is missing */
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
 * Loads the first candidate that is installed in a supported version, or returns an error with `advice`.
 *
 * @throws LockOptionsError if an installed candidate fails to load. The next one might read the options differently.
 */
export async function findPackage(
  callSite: string,
  candidates: readonly OptionalPackage[],
  advice: string | readonly MessagePart[],
): Promise<{ readonly name: string; readonly names: object } | LockOptionsError> {
  const failures: unknown[] = [];
  let outdated: string | undefined;
  for (const { name, exports, load, minimum } of candidates) {
    const imported = await load();
    if ('failure' in imported) {
      const { failure } = imported;
      if (!isMissing(name, failure)) throw notLoaded(callSite, name, firstLineOf(failure), failure);
      failures.push(failure);
      continue;
    }
    // If Node cannot detect the named exports of a CommonJS package, they are on its default export.
    const { default: inner } = imported.names as { default?: object };
    const exporting = (wanted: string) => [imported.names, inner].find((each) => each && wanted in each);
    if (minimum && !exporting(minimum.exports)) {
      outdated ??= `the installed ${name} is too old. Install ${name} ${minimum.version} or later. If it is a mock, use testLocks() instead.`;
      continue;
    }
    const names = exporting(exports);
    if (!names) throw notLoaded(callSite, name, `it exports no ${exports}`);
    return { name, names };
  }
  // The reasons are always shown, because a package that lacks its entry file has the error code of a missing one.
  const problem = outdated ?? [advice, ` (${failures.map(firstLineOf).join('; ')})`].flat();
  return errorOf(LockOptionsError, [`${callSite}: `, problem].flat(), failures[0]);
}

export async function loadPackage<Names extends object>(
  callSite: string,
  wanted: OptionalPackage,
  advice: string | readonly MessagePart[],
): Promise<Names> {
  const found = await findPackage(callSite, [wanted], advice);
  if (found instanceof LockOptionsError) throw found;
  return found.names as Names;
}

/**
 * Whether the package itself is missing, and not a module that it requires. Node, Yarn Plug'n'Play and bundlers agree
 * on the error codes, but not on the messages. The error of Vite's stub has no code.
 */
function isMissing(name: string, error: unknown): boolean {
  if (detailOf(error).startsWith(`Could not resolve "${name}" imported by`)) return true;
  const { code, requireStack = [] } = Object(error) as { code?: unknown; requireStack?: readonly string[] };
  const hasRun = requireStack.some((file) => file.replaceAll('\\', '/').includes(`/node_modules/${name}/`));
  return (code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND') && !hasRun;
}

function firstLineOf(error: unknown): string {
  return detailOf(error).replace(/\n.*/s, '');
}

function notLoaded(callSite: string, name: string, reason: string, cause?: unknown): LockOptionsError {
  return new LockOptionsError(`${callSite}: ${name} could not be loaded: ${reason}`, cause);
}
