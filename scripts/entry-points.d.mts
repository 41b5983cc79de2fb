export const ENTRY_POINTS: readonly { readonly specifier: string; readonly name: string; readonly source: string }[];
