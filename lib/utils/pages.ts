// References to the pages, for a remedy that needs more than a sentence. The package contains the pages.

/** @param page the path below `docs` */
export function section(heading: string, page: string): string {
  return `"${heading}" in docs/${page} of nestjs-distributed-lock`;
}
