import { describe, expect, it } from '@jest/globals';
import { Injectable, type ModuleMetadata } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import type { EntityManager as MikroManager } from '@mikro-orm/postgresql';
import { randomUUID } from 'node:crypto';
import { DataSource } from 'typeorm';
import { Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock } from '../../../lib/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { stack } from '../../support/nest/application.js';
import { Accounts, compileBank, sqlLedger } from '../../support/nest/withdrawals.js';
import { LIBRARIES, type Address } from '../../support/orms/libraries.mjs';
import { ORMS } from '../../support/orms/transactions.mjs';

const { ClsModule } = await import('nestjs-cls');
const cls = await import('@nestjs-cls/transactional');
const { TransactionalAdapterTypeOrm } = await import('@nestjs-cls/transactional-adapter-typeorm');
const typeormTransactional = await import('typeorm-transactional');

/** A library that passes its transaction on in the async context. */
interface Propagation extends Pick<ModuleMetadata, 'imports'> {
  readonly transactional: MethodDecorator;
  /** Returns what runs a statement in the current transaction, or else outside any. */
  readonly current: () => object;
}

/** Defines the tests of an event that is sent in a transaction. It needs the table `counter`. */
export function transactionEvents(dialect: 'postgres' | 'mysql', address: () => Address): void {
  describe('a listener of an event from a transaction', () => {
    const cleanUps = useCleanUps();

    const PROPAGATIONS: [string, string, (db: never) => Propagation][] = [
      [
        'nestjs-cls',
        'TypeORM',
        (db: DataSource) => {
          const providers = [{ provide: DataSource, useValue: db }];
          const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource });
          const plugins = [new cls.ClsPluginTransactional({ adapter })];
          return {
            imports: [
              { module: class {}, global: true, providers, exports: [DataSource] },
              ClsModule.forRoot({ plugins }),
            ],
            transactional: cls.Transactional({ isolationLevel: 'READ COMMITTED' } as never) as MethodDecorator,
            current: () => cls.TransactionHost.getInstance().tx as object,
          };
        },
      ],
      [
        'typeorm-transactional',
        'TypeORM',
        (db: DataSource) => {
          const { IsolationLevel, StorageDriver } = typeormTransactional;
          typeormTransactional.initializeTransactionalContext({ storageDriver: StorageDriver.AUTO });
          typeormTransactional.addTransactionalDataSource(db);
          cleanUps.push(() => typeormTransactional.deleteDataSourceByName('default'));
          const transactional = typeormTransactional.Transactional({ isolationLevel: IsolationLevel.READ_COMMITTED });
          return { transactional, current: () => db.manager };
        },
      ],
      [
        'MikroORM',
        'MikroORM',
        (em: MikroManager) => {
          em.config.set('allowGlobalContext', true);
          return {
            transactional(_, __, descriptor: PropertyDescriptor) {
              const method = descriptor.value as (...args: unknown[]) => Promise<unknown>;
              descriptor.value = function (...args: unknown[]) {
                return em.transactional(() => method.apply(this, args), {
                  isolationLevel: 'read committed',
                  propagation: 'required',
                });
              };
            },
            current: () => em,
          };
        },
      ],
    ];

    describe.each(PROPAGATIONS)('with %s', (_, name, setUp) => {
      const FORMS = ['a lock', 'a record', 'a lock above a transaction', 'a lock below a transaction'];

      it.each(FORMS.flatMap((form) => ['commit', 'rollback'].map((ending) => [form, ending])))(
        'and %s sees the outcome of a %s',
        async (form, ending) => {
          const library = await LIBRARIES[dialect][name]!(address());
          cleanUps.push(() => library.close());
          const { imports = [], transactional, current } = setUp(library.db as never);
          const [lock, record] = [DistributedLock('account:<0>'), Idempotent('paid:<0>')];
          const decorators = [[lock], [record], [lock, transactional], [transactional, lock]][FORMS.indexOf(form)]!;
          const heard = Promise.withResolvers<string>();

          @Injectable()
          class Wallet {
            constructor(
              private readonly accounts: Accounts,
              private readonly emitter: EventEmitter2,
            ) {}

            @transactional
            async checkout(id: string): Promise<void> {
              await this.debit(id);
              for (let i = 0; i < 3; i += 1) await this.accounts.ledger.count(current(), id);
              if (ending === 'rollback') throw new Error(ending);
            }

            @transactional
            async debit(id: string): Promise<void> {
              await this.accounts.withdraw(current(), id);
              this.emitter.emit('paid', id);
            }

            @OnEvent('paid')
            onPaid(id: string): void {
              heard.resolve(this.again(id));
            }

            @stack(...decorators)
            again(id: string): Promise<string> {
              return this.accounts.unlocked(current(), id);
            }
          }

          const app = await compileBank(sqlLedger(address)(ORMS[name]!.query), {
            imports: [...imports, EventEmitterModule.forRoot()],
            providers: [Wallet, { provide: 'db', useValue: library.db }],
          });
          cleanUps.push(() => app.close());
          const id = randomUUID();
          const checkout = (await app.init()).get(Wallet).checkout(id);
          expect(await checkout.then(() => 'commit', String)).toContain(ending);
          expect(await heard.promise).toBe(ending === 'commit' ? 'Insufficient funds' : 'paid');
          expect(await app.get(Accounts).ledger.count(current(), id)).toBe(1);
        },
      );
    });
  });
}
