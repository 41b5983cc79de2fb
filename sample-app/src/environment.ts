import { plainToInstance } from 'class-transformer';
import { IsNotEmpty, IsPort, validateSync } from 'class-validator';
import { hostname } from 'node:os';

/** The environment variables of the application, with their defaults. */
export class Environment {
  @IsNotEmpty()
  HOST = '127.0.0.1';

  @IsPort()
  PORT = '3000';

  /** The application's database: an SQLite file or a PostgreSQL URL. */
  @IsNotEmpty()
  DATABASE = 'shop.sqlite';

  /** The lock store: an SQLite file, or a Redis or PostgreSQL URL. */
  @IsNotEmpty()
  LOCKS = 'locks.sqlite';

  /** The time after which the locks of a crashed instance expire. */
  @IsNotEmpty()
  LOCK_TTL = '30s';

  /** The name of this process in the lock inspector and the job history. */
  @IsNotEmpty()
  INSTANCE = `${hostname()}:${process.pid}`;

  /** The secret with which the payment provider signs its notices. The default is public: production must set it. */
  @IsNotEmpty()
  PAYMENT_SECRET = process.env['NODE_ENV'] === 'production' ? '' : 'sample-secret';
}

export function validateEnvironment(variables: Record<string, unknown>): Environment {
  const environment = plainToInstance(Environment, variables);
  const problems = validateSync(environment).map(
    ({ value, constraints = {} }) => `${Object.values(constraints).join(', ')}, but is "${String(value)}"`,
  );
  if (problems.length > 0) throw new Error(`Invalid environment: ${problems.join('; ')}.`);
  return environment;
}
