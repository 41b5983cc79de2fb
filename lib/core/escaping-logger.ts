import { Logger, type LoggerService } from '@nestjs/common';
import { printable } from '../utils/printable.js';

type Level = 'debug' | 'log' | 'warn' | 'error';
export type Log = Readonly<Record<Level, (line: unknown, ...rest: unknown[]) => void>>;

/** Wraps a logger, so that a key or an error in a line cannot forge another line. */
export function escapingLogger(target: LoggerService | string): Log {
  const logger = typeof target === 'string' ? new Logger(target) : target;
  const writer =
    (level: Level) =>
    (line: unknown, ...rest: unknown[]): void =>
      void logger[level]?.(typeof line === 'string' ? printable(line) : line, ...rest);
  return { debug: writer('debug'), log: writer('log'), warn: writer('warn'), error: writer('error') };
}
