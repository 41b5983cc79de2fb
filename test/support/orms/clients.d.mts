import type { MakeClient } from '../../integration/transaction/test-client.js';

export const postgresOrms: Readonly<Record<string, MakeClient>>;
export const mysqlOrms: Readonly<Record<string, MakeClient>>;
