// Usage: node sql-library.mjs <folder>
// Starts the application in the folder, and prints the outcome of a lock on `import` and of concurrent withdrawals.
import { Module } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import { NestFactory } from '@nestjs/core';
import { LockService } from 'nestjs-distributed-lock';

const { AppModule } = await import(`./${process.argv[2]}/app.module.js`);
const { DatabaseModule, withdraw } = await import(`./${process.argv[2]}/database.module.js`);

class Root {}
Module({ imports: [ConfigModule.forRoot({ isGlobal: true }), DatabaseModule, AppModule] })(Root);
const app = await NestFactory.createApplicationContext(Root, { logger: ['error'] });

const outcomeOf = (call) =>
  call.then(
    () => 'done',
    (error) => error.name,
  );
const lock = await outcomeOf(app.get(LockService).withLock('import', { wait: 0 }, () => {}));
const withdrawals = await Promise.all(Array.from({ length: 5 }, () => outcomeOf(withdraw(app, 1, 10))));
await app.close();
// A pool from a factory provider stays open after app.close(), and would keep the process alive.
process.stdout.write(JSON.stringify({ lock, withdrawals }), () => process.exit());
