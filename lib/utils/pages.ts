// References to the package's documentation, for error messages.

export function section(heading: string, page: string): string {
  return `"${heading}" in docs/${page} of nestjs-distributed-lock`;
}

/** Follows a remedy that moves locks or claims, which old and new instances then do not share. */
export const BEFORE_CHANGING_STORE = `If instances are running, first see ${section('Changing the store', 'guides/changing-a-running-system.md')}`;
