// The undocumented members of mysql2. See PRIVATE-APIS.md.
import { driverClass } from '../pool/pool-template.js';

export const TESTED_VERSIONS = 'mysql2 3.27';

type Options = Readonly<Record<string, unknown>>;

interface PoolConfig {
  readonly connectionConfig: Options;
  readonly connectionLimit: number;
  readonly maxIdle?: number;
}

export interface PoolLimits {
  readonly connectionLimit: number;
  readonly connectTimeout: number;
}

/** Takes a pool with the callback API. */
export function optionsOf(pool: object): Options | undefined {
  return (pool as { config?: Partial<PoolConfig> }).config?.connectionConfig;
}

/** The count cannot be tracked, because the pool emits no event when it closes a connection. */
export function idleCountOf(pool: object): number {
  return (pool as { _freeConnections?: { readonly length: number } })._freeConnections?.length ?? 0;
}

export function socketOf(client: object): { destroy?(): unknown } | undefined {
  return (client as { stream?: { destroy?(): unknown } }).stream;
}

export function poolLike(template: object, { connectionLimit, connectTimeout }: PoolLimits): unknown {
  const { config } = template as { config: PoolConfig };
  const { maxIdle = config.connectionLimit } = config;
  const Pool = driverClass(template, 'getConnection') as new (options: { config: object }) => unknown;
  // A copy, because a pool writes to it.
  const connectionConfig: unknown = Object.create(Object.getPrototypeOf(config.connectionConfig) as object, {
    ...Object.getOwnPropertyDescriptors(config.connectionConfig),
    connectTimeout: { value: connectTimeout, enumerable: true, writable: true },
    // An application may replace the password in its pool's configuration.
    password: { get: () => config.connectionConfig['password'], enumerable: true },
  });
  return new Pool({
    config: {
      ...config,
      connectionConfig,
      connectionLimit,
      // mysql2 closes idle connections only if this is below the limit.
      maxIdle: maxIdle < config.connectionLimit ? Math.min(maxIdle, connectionLimit - 1) : connectionLimit,
      waitForConnections: true,
      queueLimit: 0,
      resetOnRelease: false,
    },
  });
}
