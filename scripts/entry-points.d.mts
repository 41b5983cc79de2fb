export const ENTRY_POINTS: readonly { readonly specifier: string; readonly name: string; readonly source: string }[];
export const STORE_ENTRY_POINTS: typeof ENTRY_POINTS;
