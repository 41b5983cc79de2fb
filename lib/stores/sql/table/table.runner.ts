import { keyHash } from '../key-hash.js';
import { SqlRunner } from '../sql.runner.js';
import type { TableDialect } from './table.dialect.js';

/** Runs the statements of a lock table, and knows which of them may be carried out late. */
export class TableRunner extends SqlRunner<TableDialect> {
  /** Owners of which something was sent that got no answer, and until when it might still be carried out. */
  readonly #uncertain = new Map<string, number>();

  /** Makes the tables where that is wanted, and else sees whether they are there. */
  async check(): Promise<void> {
    this.checkOpen();
    const { setup } = this.dialect;
    try {
      await setup.find(this.pool);
      if (this.settings.createTable) await this.#createTables();
      await setup.probe((text, params) => this.once(text, params));
      this.dialect.onOpen?.();
    } catch (error) {
      throw this.dialect.toLockError(error, this.pool.address);
    }
    await this.run(this.dialect.statements.look, { id: keyHash(''), owner: '' });
  }

  async #createTables(): Promise<void> {
    for (const text of this.dialect.setup.schema) await this.send(text, [], (error) => this.dialect.isConflict(error));
  }

  protected override async mayRepeat(error: unknown): Promise<boolean> {
    if (this.dialect.isConflict(error)) return true;
    if (!this.settings.createTable || !this.dialect.isMissingTable(error)) return false;
    await this.#createTables();
    return true;
  }

  markUncertain<T>(owner: string, work: Promise<T>): Promise<T> {
    return work.catch(this.uncertain(owner));
  }

  /** What to do with the error of a call for this owner: it may be carried out although it failed. */
  uncertain(owner: string): (error: unknown) => never {
    return (error) => {
      this.#forgetOldDoubts();
      this.#uncertain.set(owner, performance.now() + 60_000);
      throw error;
    };
  }

  takeUncertain(owner: string): boolean {
    return this.#uncertain.delete(owner);
  }

  #forgetOldDoubts(): void {
    const now = performance.now();
    for (const [owner, until] of this.#uncertain) {
      if (until > now) return;
      this.#uncertain.delete(owner);
    }
  }
}
