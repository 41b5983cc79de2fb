import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { Idempotent } from '../../../lib/idempotency/index.js';

describe('an @Idempotent template that reads a header', () => {
  const define = (template: string) => () => {
    class Payments {
      @Idempotent(template)
      async pay(): Promise<void> {}
    }
    return Payments;
  };

  it.each([
    'pay:<ctx.headers.x-key>',
    '<ctx.raw.headers.x-key>',
    '<ctx.headers.user>:<ctx.headers.x-key>',
    'pay:<ctx.body.id>:<ctx.headers.x-key>',
    'pay:<ctx.query.id>:<ctx.headers.x-key>',
  ])('is refused without a scope: %s', (template) => {
    expect(define(template)).toThrow(/Payments.pay: .*Use header\('x-key', \{ scope/);
  });

  it('is refused with the advice on a scope first, because the header may not identify an operation', () => {
    expect(define('refund:<ctx.headers.x-tenant-id>:<ctx.params.id>')).toThrow(
      /response of another\. Add a scope .*<ctx\.user\.id>.* Use header\('x-tenant-id'.* only if/,
    );
  });

  it('is refused with an error that shows the webhook form of the reference', () => {
    const reference = readFileSync('docs/reference/idempotency.md', 'utf8');
    const [, fingerprint, storeIf] = /(fingerprint: .*?), \/\/.*\s+(storeIf: .* < 400)/.exec(reference)!;
    expect(define('pay:<ctx.headers.webhook-id>')).toThrow(
      `verify the signature in a guard, and use @Idempotent(header('webhook-id', { scope: 'global', required: true }), { ${fingerprint}, ${storeIf} })`,
    );
  });

  it.each(['pay:<ctx.user.id>:<ctx.headers.x-key>', 'pay:<ctx.headers.x-key>:<0>'])(
    'is accepted with a scope: %s',
    (template) => {
      expect(define(template)).not.toThrow();
    },
  );

  it('is accepted if ctx is a parameter', () => {
    expect(() => {
      class Consumer {
        @Idempotent('message:<ctx.headers.id>')
        async handle(ctx: object): Promise<object> {
          return ctx;
        }
      }
      return Consumer;
    }).not.toThrow();
  });
});
