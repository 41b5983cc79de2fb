import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { keyResolver, lockKey, type KeySource } from '../../../lib/core/keys/index.js';
import { Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, LeaderElection, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { Job } from '../../../lib/jobs/nest/job.js';
import { electionOf } from '../../../lib/nest/leaders/leader-election.decorator.js';

class Methods {
  async byDto(dto: object) {
    return dto;
  }
  async byTenant(tenant: string, dto: object) {
    return [tenant, dto];
  }
  async byName(userName: string, { sku }: { sku: string }) {
    return [userName, sku];
  }
  async constant() {}
}

const info = (name: keyof Methods) => ({ method: Methods.prototype[name], named: new Map(), callSite: name });
const keyOf = (key: KeySource, name: keyof Methods, ...args: unknown[]) =>
  keyResolver(key, info(name))({ self: { region: 'eu' }, args, request: () => undefined })[0];

/** Decorates a copy of the method, and returns the prototype that has it. */
function decorate(decorator: unknown, name: keyof Methods): object {
  class Orders extends Methods {}
  (decorator as MethodDecorator)(Orders.prototype, name, { value: Methods.prototype[name].bind(undefined) });
  return Orders.prototype;
}

describe.each([
  ['@DistributedLock', (key: string) => DistributedLock(key)],
  ['@Idempotent', (key: string) => Idempotent(key)],
])('%s', (_, decorator) => {
  const define = (key: string, name: keyof Methods) => () => {
    class Orders {}
    (decorator(key) as MethodDecorator)(Orders.prototype, name, { value: Methods.prototype[name] });
  };

  it.each([
    ...[
      '{sku}',
      '{ sku }',
      '{{sku}}',
      '{{ sku }}',
      '${sku}',
      '#{sku}',
      '#sku',
      '$sku',
      '[sku]',
      '%(sku)s',
      '%sku%',
    ].map((text) => [`stock:${text}`, '<dto.sku>']),
    ['stock/:sku', '<dto.sku>'],
    ['{sku}', '<dto.sku>'],
    ['invoice:#tenant:<dto.id>', '<dto.tenant>'],
    ['{orderId}:pay', '<dto.orderId>'],
    ['order:{order_id}', '<dto.order_id>'],
    ['order#orderId', '<dto.orderId>'],
    ['order:@orderId', '<dto.orderId>'],
    ['order:#{#dto.id}', '<dto.id>'],
    ['order:{dto.id}', '<dto.id>'],
    ['order:#p0', '<0>'],
    ['order:#a0.id', '<0.id>'],
    ['order:{0}', '<0>'],
    ['order:{this.region}', '<this.region>'],
    ['order:{ctx.user.name}', '<ctx.user.name>'],
    ...['%s', '%d', '%1$s', '{}', '$1', '?'].map((text) => [`order:${text}`, '<dto.id> for a property, or <dto>']),
    ['dto', '<dto>'],
    ['dto.id', '<dto.id>'],
    ['0', '<0>'],
  ])('refuses %p on a method that takes a DTO, and suggests %s', (key, spelling) => {
    expect(define(key, 'byDto')).toThrow('is plain text in a key, so it is the same for every value.');
    expect(define(key, 'byDto')).toThrow(`. Write ${spelling}`);
  });

  it.each<[string, keyof Methods, string]>([
    ['tenant:<tenant>:order:{orderId}', 'byTenant', '<dto.orderId>'],
    ['tenant:<tenant>:stock:{sku}', 'byTenant', '<dto.sku>'],
    ['order:{orderId}:<tenant>', 'byTenant', '<dto.orderId>'],
    ['order:{{sku}}:<tenant>', 'byTenant', '<dto.sku>'],
    ['{tenant}:order:<dto.id>', 'byTenant', 'Write <tenant>'],
    ['<this.region>:{sku}:stock', 'byDto', '<dto.sku>'],
    ['{user_name}:<sku>', 'byName', 'Write <userName>'],
    ['{sku}:<userName>', 'byName', 'Write <sku>'],
    ['sku', 'byName', 'Write <sku>'],
    ['report:{tenantId}', 'constant', '<this.tenantId>'],
    ['report:#tenant', 'constant', '<this.tenant>'],
  ])('refuses %p on %s()', (key, name, spelling) => expect(define(key, name)).toThrow(spelling));
});

it.each<[string, keyof Methods, string]>([
  ['{<tenant>}:order:<dto.id>', 'byTenant', '{acme}:order:7'],
  ['{<tenant>}:dto:<dto.id>', 'byTenant', '{acme}:dto:7'],
  ['{orders}:<dto.id>', 'byTenant', '{orders}:7'],
  ['shop:{my-orders}:<dto.id>', 'byTenant', 'shop:{my-orders}:7'],
  ['[billing]:<tenant>', 'byTenant', '[billing]:acme'],
  ['ORDER#<dto.id>#ITEMS', 'byTenant', 'ORDER#7#ITEMS'],
  ['@acme/billing:Orders#pay', 'byTenant', '@acme/billing:Orders#pay'],
  ['caf%C3%A9:%d0%b0:100%', 'byTenant', 'caf%C3%A9:%d0%b0:100%'],
  ['{orders}:lock', 'byDto', '{orders}:lock'],
  ['{reports}:nightly', 'constant', '{reports}:nightly'],
  ['lock:{reports}', 'constant', 'lock:{reports}'],
])('keeps the text of %p on %s()', (template, name, key) => {
  expect(keyOf(template, name, 'acme', { id: 7 })).toBe(key);
});

it('advises a function that keeps the key, and a name that keeps the records', () => {
  expect(() => keyOf('lock:{orders}', 'byDto')).toThrow("which keeps the key: () => 'lock:{orders}'.");
  expect(keyOf(() => 'lock:{orders}', 'byDto')).toBe('lock:{orders}');
  expect(() => decorate(Idempotent('pay:<0>:{eu}'), 'byDto')).toThrow(
    /with lockKey, and add \{ name: 'pay:\*:\{eu\}' \}/,
  );
  const literal = (id: string) => lockKey`pay:${id}:{eu}`;
  expect(() => decorate(Idempotent(literal, { name: 'pay:*:{eu}' }), 'byDto')).not.toThrow();
});

describe.each<[string, (key: string | (() => string)) => string | undefined]>([
  ['@OnOneInstance', (key) => Job.declaredBy(decorate(OnOneInstance(key), 'constant'), 'constant')?.template],
  [
    '@WithoutOverlapping',
    (key) => Job.declaredBy(decorate(WithoutOverlapping({ key }), 'constant'), 'constant')?.template,
  ],
  [
    '@LeaderElection',
    (key) => {
      @LeaderElection(key)
      class Feed {}
      return electionOf(Feed)?.key;
    },
  ],
])('%s', (_, declare) => {
  it.each([
    'report:{tenant}',
    '{tenantId}:report',
    'report:{this.tenant}:daily',
    'report:#tenant',
    'report:$REGION',
    'report:%s',
  ])('refuses %p, unless a function returns it', (key) => {
    expect(() => declare(key)).toThrow(`which keeps the key: () => '${key}'.`);
    expect(declare(() => key)).toBe(key);
  });

  it.each(['{reports}:nightly', 'cron:{reports}:nightly', '{reports}', 'Reports::nightly', 'Reports#run'])(
    'keeps %p',
    (key) => expect(declare(key)).toBe(key),
  );

  it('refuses a function that expects an argument or the instance', () => {
    for (const key of [(tenant: string) => tenant, function () {}])
      expect(() => declare(key as never)).toThrow('the key is a function');
  });
});
