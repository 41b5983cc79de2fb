// Two idle candidates under a real tracing agent, with the filter from the documentation.
import 'reflect-metadata';
import type { INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { LeaderElection, LockModule, LockService, type LockStore } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { exampleWith, runnable } from '../../support/documentation.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export type Agent = keyof typeof AGENTS;
export type Target = keyof typeof STORES;
export type Commands = typeof commands;
type InSpan = <T>(name: string, work: () => Promise<T>) => Promise<T>;

// The instrumentations of OpenTelemetry hook into require().
const require = createRequire(import.meta.url);

const noActivity = () => ({ sampled: [] as string[], dropped: 0 });
let activity = noActivity();

function runExample(containing: string, scope: Record<string, unknown>, ending = ''): Promise<unknown> {
  const example = exampleWith(containing);
  return (runnable({ ...example, code: example.code + ending }, scope) as () => Promise<unknown>)();
}

const AGENTS = {
  async OpenTelemetry(): Promise<InSpan> {
    const { context, SpanKind, trace } = await import('@opentelemetry/api');
    const { AsyncLocalStorageContextManager } = await import('@opentelemetry/context-async-hooks');
    const { BasicTracerProvider, ParentBasedSampler, SamplingDecision } = await import('@opentelemetry/sdk-trace-base');
    const scope = { SpanKind, ParentBasedSampler, SamplingDecision };
    const filter = (await runExample('ParentBasedSampler', scope, 'return sampler;')) as InstanceType<
      typeof ParentBasedSampler
    >;
    const shouldSample: typeof filter.shouldSample = (...args) => {
      const result = filter.shouldSample(...args);
      if (result.decision === SamplingDecision.NOT_RECORD) activity.dropped += 1;
      else activity.sampled.push(args[2]);
      return result;
    };
    context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
    trace.setGlobalTracerProvider(new BasicTracerProvider({ sampler: { shouldSample } }));
    new (await import('@opentelemetry/instrumentation-ioredis')).IORedisInstrumentation({ requireParentSpan: false });
    new (await import('@opentelemetry/instrumentation-redis')).RedisInstrumentation();
    new (await import('@opentelemetry/instrumentation-pg')).PgInstrumentation();
    new (await import('@opentelemetry/instrumentation-mysql2')).MySQL2Instrumentation();
    return (name, work) => trace.getTracer('test').startActiveSpan(name, (span) => work().finally(() => span.end()));
  },

  async Sentry(): Promise<InSpan> {
    const Sentry = await import('@sentry/nestjs');
    const transport = () => ({ send: async () => ({}), flush: async () => true });
    const init: typeof Sentry.init = (options) =>
      Sentry.init({ ...options, dsn: 'http://public@127.0.0.1:1/1', transport });
    await runExample('tracesSampler', { Sentry: { init } });
    Sentry.getClient()!.on('spanStart', (span) => {
      if (span.isRecording()) activity.sampled.push(Sentry.spanToJSON(span).name);
      else activity.dropped += 1;
    });
    return (name, work) => Sentry.startSpan({ name }, work);
  },
};

const inSpan = await AGENTS[JSON.parse(process.argv[2]!) as Agent]();
for (const client of ['ioredis', 'pg', 'mysql2']) require(client);
const { createClient } = require('redis') as typeof import('redis');

const closers: (() => Promise<unknown>)[] = [];

const STORES = {
  ioredis: (url) => redisStore({ url }),
  'node-redis': async (url) => {
    const client = await createClient({ url }).connect();
    closers.push(() => client.close());
    return redisStore({ client });
  },
  postgres: (connection) => postgresStore({ connection, keepAlive: '500ms' }),
  mysql: (connection) => mysqlStore({ connection }),
} satisfies Record<string, (url: string) => LockStore | Promise<LockStore>>;

const terms = new EventTarget();

@LeaderElection('feed', { ttl: '3s' })
class Feed {
  onLeadershipAcquired(): void {
    terms.dispatchEvent(new Event('began'));
  }
}

async function startApplication(store: LockStore): Promise<INestApplicationContext> {
  const root = { module: class {}, imports: [LockModule.forRoot({ store })], providers: [Feed] };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  closers.push(() => app.close());
  return app;
}

let locks: LockService;

const commands = {
  /** Starts a leader and a follower within a span, as the instrumentation of Nest does. */
  async start(target: Target, url: string): Promise<void> {
    await inSpan('start', async () => {
      const elected = once(terms, 'began');
      locks = (await startApplication(await STORES[target](url))).get(LockService);
      await elected;
      await startApplication(await STORES[target](url));
    });
  },

  emptyRequest: () => inSpan('request', async () => undefined),

  /** Acquires a lock that outlasts its request. */
  async request(): Promise<void> {
    const lock = await inSpan('request', () => locks.acquire('order:1', { ttl: '3s' }));
    closers.push(() => lock.release());
  },

  activity: async () => activity,
  reset: async () => void (activity = noActivity()),

  async close(): Promise<void> {
    for (const close of closers.splice(0).reverse()) await close();
  },
};

answerCalls(commands);
