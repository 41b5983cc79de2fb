// Rewords errors for an operator, who has a URL and --options, but no application to change.
import { detailOf, LockOptionsError, partsOf, type Remedy } from '../core/errors/index.js';
import { canonicalKey, withoutWildcard } from '../core/keys/index.js';
import { printable } from '../utils/printable.js';
import { withoutSecrets } from '../utils/show.js';

/** Replacements for the remedies that only an application can follow. */
const REMEDIES: Readonly<Record<Remedy['kind'], string>> = {
  alternative: '',
  client: 'This tool takes no client or pool. Use LockService or the inspector in the application.',
  sentinel: 'For Sentinel, pass the URL of the current primary',
  schema: `Pass the schema of the application's start-up log: --options '{"schema":"NAME"}'.`,
};

export function describeError(error: unknown): string {
  const parts = partsOf(error);
  if (parts) return printable(parts.map((part) => (typeof part === 'string' ? part : REMEDIES[part.kind])).join(''));
  // The error of a request quotes that of the store.
  const { cause } = Object(error) as { cause?: unknown };
  return partsOf(cause) ? detailOf(error).replace(detailOf(cause), () => describeError(cause)) : detailOf(error);
}

/** For a missing table, the store advises a migration, but here the likely cause is a wrong --options. */
export function explainOpenError(error: unknown): never {
  if (!(error instanceof LockOptionsError) || isMissingClient(error) || partsOf(error)) throw error;
  throw new LockOptionsError(
    `${error.message} If the application is running, change nothing on the server. Pass its URL, and the schema, ` +
      `table or collection of its start-up log, as in --options '{"table":"locks"}'.`,
  );
}

function isMissingClient({ cause }: LockOptionsError): boolean {
  const { code } = Object(cause) as NodeJS.ErrnoException;
  return code === 'ERR_MODULE_NOT_FOUND' || code === 'MODULE_NOT_FOUND';
}

/** A message can quote any argument, which may be a misplaced address. None quotes the JSON of `--options`. */
export function withoutArgumentSecrets(message: string, args: readonly string[]): string {
  return args
    .filter((arg) => !arg.startsWith('{"'))
    .flatMap((arg) => [arg, canonicalKey(arg), withoutWildcard(arg)].map((text) => text.replace(/^--[\w-]+=/, '')))
    .reduce((text, arg) => text.replaceAll(arg, () => withoutSecrets(arg)), message);
}
