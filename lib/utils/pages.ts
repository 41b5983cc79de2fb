// References to the pages, for a remedy that needs more than a sentence. The package contains the pages.

/** @param page the path below `docs` */
export function section(heading: string, page: string): string {
  return `"${heading}" in docs/${page} of nestjs-distributed-lock`;
}

/** The sentence after a remedy that moves locks or claims, which old and new instances then do not share. */
export const BEFORE_CHANGING_STORE = `If instances are running, first see ${section('Changing the store', 'guides/changing-a-running-system.md')}`;
