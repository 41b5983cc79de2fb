import { rm } from 'node:fs/promises';
import type { ServerProcess } from './server-process.js';

/** A server of one's own, on a free port, in a temporary folder. */
export abstract class TestServer {
  /** The present one, which {@link run} has started. */
  protected process: ServerProcess | undefined;

  protected constructor(
    readonly port: number,
    readonly folder: string,
  ) {}

  abstract get url(): string;

  /** Starts it again, on the same port, after {@link kill}. */
  abstract run(): Promise<void>;

  get pid(): number {
    return this.process?.pid ?? 0;
  }

  /** Freezes it: connections stay, nothing is answered. */
  async pause(): Promise<void> {
    await this.process?.pause();
  }

  resume(): void {
    this.process?.resume();
  }

  /** Ends it at once, as a crash of the machine would. */
  async kill(): Promise<void> {
    await this.process?.kill();
  }

  /** A new process on the same port. */
  async restart(): Promise<void> {
    await this.kill();
    await this.run();
  }

  async stop(): Promise<void> {
    await this.kill();
    await rm(this.folder, { recursive: true, force: true });
  }
}
