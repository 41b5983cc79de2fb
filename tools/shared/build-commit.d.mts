export function buildCommit(commit: string, folder: string): void;
