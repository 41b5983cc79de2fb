// A worker without a server, whose store keeps no process alive. Its first term fails, and it shuts down during a later
// pause.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LeaderElection, LockModule } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';

let terms = 0;

class Feed {
  onLeadershipAcquired(): never {
    terms += 1;
    if (terms === 2) setImmediate(() => void app.then((started) => started.close()));
    throw new Error('the feed is down');
  }
}
LeaderElection('feed', { ttl: '300ms' })(Feed);

/** Its pause would keep the process alive for hours if the shutdown did not end it. */
class Archive {
  onLeadershipAcquired(): never {
    throw new Error('the archive is down');
  }
}
LeaderElection('archive', { ttl: '24h' })(Archive);

class Worker {}
Module({ imports: [LockModule.forRoot({ store: memoryStore() })], providers: [Feed, Archive] })(Worker);

const app = NestFactory.createApplicationContext(Worker, { logger: false });
process.on('exit', () => console.log(terms > 1 ? 'led again' : 'exited during the pause'));
