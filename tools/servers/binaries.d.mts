export function findBinary(name: string): string | undefined;
export function binary(name: string): string;
export function findMysqld(): string | undefined;
export function findRedis6(): string | undefined;
export function findMongod(): string | undefined;
export function findZookeeper(): { java: string; classPath: string } | undefined;
export function findRabbitmq(): string | undefined;
export function findChromium(): string | undefined;
export function hasServer(name: string): boolean;
