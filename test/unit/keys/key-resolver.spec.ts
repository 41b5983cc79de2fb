import { describe, expect, it } from '@jest/globals';
import { minify } from '@swc/core';
import { keyResolver, lockKey, type KeySource, type KeyValue } from '../../../lib/core/keys/index.js';

type AnyFunction = (...args: never[]) => unknown;

function keysOf(
  source: KeySource,
  method: AnyFunction,
  args: unknown[],
  more: { self?: unknown; request?: unknown; named?: [string, number][] } = {},
) {
  const resolve = keyResolver(source, { method, named: new Map(more.named), callSite: 'Orders.pay' });
  return resolve({ self: more.self, args, request: () => more.request });
}

const keyOf = (...input: Parameters<typeof keysOf>) => keysOf(...input)[0];
const method = <F extends AnyFunction>(holder: Record<string, F>): F => Object.values(holder)[0] as F;

describe('a key template', () => {
  it('reads parameters, paths, positions, the instance and the request', () => {
    const pay = method({
      async pay(orderId: string, dto: unknown) {
        void [orderId, dto];
      },
    });
    const args = ['7', { items: [{ id: 3 }], user: { id: 'u' } }];
    expect(keyOf('order:<orderId>', pay, args)).toBe('order:7');
    expect(keyOf('item:<dto.items.0.id>:<dto.user.id>', pay, args)).toBe('item:3:u');
    expect(keyOf('item:<1.items.0.id>', pay, args)).toBe('item:3');
    expect(keyOf('t:<this.tenant>:<orderId>', pay, args, { self: { tenant: 'acme' } })).toBe('t:acme:7');
    expect(keyOf('u:<ctx.user.id>', pay, args, { request: { user: { id: 5 } } })).toBe('u:5');
    expect(keyOf('cron:report', pay, args)).toBe('cron:report');
  });

  it('prefers a parameter named ctx to the request', () => {
    const query = method({
      async query(ctx: unknown) {
        void ctx;
      },
    });
    expect(keyOf('u:<ctx.id>', query, [{ id: 1 }], { request: { id: 2 } })).toBe('u:1');
  });

  it('resolves several keys', () => {
    const move = method({
      async move(from: string, to: string) {
        void [from, to];
      },
    });
    expect(keysOf(['account:<from>', 'account:<to>'], move, ['a', 'b'])).toEqual(['account:a', 'account:b']);
  });

  it('produces distinct keys for distinct arguments, whatever characters they contain', () => {
    const two = method({
      async two(one: string, two: string) {
        void [one, two];
      },
    });
    for (const template of [
      'k:<one>:<two>',
      'k/<one>/<two>',
      'k <one>-<two>',
      '<one>x<two>',
      '<one>%<two>',
      'k[<one>]<two>',
      '<one>é<two>',
      '<one>😀<two>',
    ]) {
      const parts = [
        'x',
        'x:y',
        'y',
        'y:z',
        'z',
        'x/y',
        'y/z',
        'x-y',
        'xx',
        '%',
        '%25',
        ':',
        '%3A',
        'x]y',
        'é',
        '%C3%A9',
        '😀',
        'x\n',
      ];
      const keys = parts.flatMap((a) => parts.map((b) => keyOf(template, two, [a, b])));
      expect(keys.filter((key, index) => keys.indexOf(key) !== index)).toEqual([]);
    }
  });

  it('keeps braces that name no parameter as literal text', () => {
    const one = method({
      async one(one: unknown) {
        void one;
      },
    });
    expect(keyOf('{tag}:<one>', one, [1])).toBe('{tag}:1');
  });

  it('keeps ordinary values readable', () => {
    const one = method({
      async one(one: unknown) {
        void one;
      },
    });
    expect(keyOf('order:<one>', one, ['550e8400-e29b-41d4-a716-446655440000'])).toBe(
      'order:550e8400-e29b-41d4-a716-446655440000',
    );
    expect(keyOf('order:<one>', one, ['a b/ü.x'])).toBe('order:a b/ü.x');
  });

  it.each([
    [undefined],
    [null],
    [''],
    [NaN],
    [Infinity],
    [{}],
    [[]],
    [Symbol('s')],
    [() => 1],
    ['\ud800'],
    [new Date()],
  ])('refuses the value %p', (value) => {
    const one = method({
      async one(user: unknown) {
        void user;
      },
    });
    for (const [template, arg] of [
      ['k:<user>', value],
      ['k:<user.id>', { id: value }],
      ['k:<0.id>', { id: value }],
    ] as const) {
      expect(() => keyOf(template, one, [arg])).toThrow(
        expect.objectContaining({
          code: 'LOCK_KEY',
          message: expect.stringMatching(/Orders\.pay: <.*> is .* must be/),
        }),
      );
    }
  });

  it('refuses a number that two IDs can be rounded to, and accepts those IDs as strings and bigints', () => {
    const one = method({
      async one(id: unknown) {
        void id;
      },
    });
    for (const keyFor of [(id: KeyValue) => keyOf('k:<id>', one, [id]), (id: KeyValue) => lockKey`k:${id}`]) {
      for (const id of [2 ** 53, -(2 ** 53), Number('1234567890123456789'), 1e21])
        expect(() => keyFor(id)).toThrow(/is not a safe integer.* Keep the ID as a string/);
      for (const id of [2 ** 53 - 1, 1 - 2 ** 53, 0.5, 2n ** 53n + 1n, '9007199254740993'])
        expect(keyFor(id)).toBe(`k:${id}`);
    }
  });

  it('refuses a path through a missing property', () => {
    const one = method({
      async one(user: unknown) {
        void user;
      },
    });
    for (const user of [null, undefined, {}, { id: null }, { id: {} }, 5]) {
      expect(() => keyOf('k:<user.id.of>', one, [user])).toThrow(/<user.id.of> is/);
    }
  });

  it('accepts zero, false and bigints as values', () => {
    const one = method({
      async one(one: unknown) {
        void one;
      },
    });
    expect([0, -0, false, 7n, 1.5].map((value) => keyOf('k:<one>', one, [value]))).toEqual([
      'k:0',
      'k:0',
      'k:false',
      'k:7',
      'k:1.5',
    ]);
  });

  it.each([
    ['', /the key is empty/],
    ['order:<orderId', /'<' or '>'/],
    ['order:<>', /'<' or '>'/],
    ['order:<order Id>', /'<' or '>'/],
    ['order:<orderId>>', /'<' or '>'/],
    ['<orderId><dto.id>', /have no separator/],
    ['order:<ordrId>', /no parameter "ordrId".*available: <orderId>, <dto>.*@LockKey\('ordrId'\)/],
    ['order:<this>', /no parameter "this"/],
    ['order:${orderId}', /plain text.*Write <orderId> for the parameter's value\.$/],
    ['order:#{orderId}', /Write <orderId>/],
    ['order:{orderId}', /Write <orderId>/],
    ['order:{dto.id}', /Write <dto.id>/],
    ['order:<ctx>', /no parameter "ctx"/],
    ['order:#orderId', /#orderId is plain text.*Write <orderId>/],
    ['order:$orderId', /Write <orderId>/],
    ['order:#dto.id', /Write <dto.id>/],
    [':orderId', /Write <orderId>/],
    ['order/:orderId', /Write <orderId>/],
    ['order::orderId', /Write <orderId>/],
    ['order:orderId', /\(\) => 'order:orderId'.*Write <orderId>/],
    ['order:{0}', /Write <0>/],
    ['item:<dto.id>/:orderId', /Write <orderId>/],
    ['order::all', /empty segment/],
    ['order::<orderId>', /empty segment/],
    [':<orderId>', /empty segment/],
    ['order:<orderId>:', /empty segment/],
    ['order:', /empty segment/],
  ])('refuses %p when the class is defined', (template, message) => {
    const pay = method({
      async pay(orderId: string, dto: unknown) {
        void [orderId, dto];
      },
    });
    expect(() => keyResolver(template, { method: pay, named: new Map(), callSite: 'Orders.pay' })).toThrow(message);
  });
});

it.each([
  ['order:<orderId>:dto', 'order:7:dto'],
  ['shard:0', 'shard:0'],
  ['{<orderId>}:dto', '{7}:dto'],
  ['order:{1tag}:#5:$', 'order:{1tag}:#5:$'],
])('the template %p may contain words that are also parameter names', (template, key) => {
  const pay = method({
    async pay(orderId: string, dto: unknown) {
      void [orderId, dto];
    },
  });
  expect(keyOf(template, pay, ['7', {}])).toBe(key);
});

describe('parameter names', () => {
  it.each<[string, AnyFunction, string, unknown[], string]>([
    [
      'a default value',
      method({
        async m(one: string, two = 'x') {
          void [one, two];
        },
      }),
      '<one>:<two>',
      ['1'],
      '1:x',
    ],
    [
      'a default that is given',
      method({
        async m(one: string, two = 5) {
          void [one, two];
        },
      }),
      '<one>:<two>',
      ['1', 6],
      '1:6',
    ],
    [
      'a negative default',
      method({
        async m(two = -5) {
          void two;
        },
      }),
      '<two>',
      [],
      '-5',
    ],
    [
      'destructuring',
      method({
        async m({ id, user: { name } }: never) {
          void [id, name];
        },
      }),
      '<id>:<name>',
      [{ id: 1, user: { name: 'x' } }],
      '1:x',
    ],
    [
      'destructuring with defaults',
      method({
        async m({ id = 3 }: { id?: number } = {}) {
          void id;
        },
      }),
      '<id>',
      [],
      '3',
    ],
    [
      'array destructuring',
      method({
        async m([, second]: unknown[]) {
          void second;
        },
      }),
      '<second>',
      [['a', 'b']],
      'b',
    ],
    [
      'rest parameters',
      method({
        async m(...ids: string[]) {
          void ids;
        },
      }),
      '<ids.1>',
      ['a', 'b'],
      'b',
    ],
    ['an arrow function', (async (one: string) => one) as AnyFunction, '<one>', ['1'], '1'],
    [
      'a function expression',
      async function (one: string) {
        return one;
      } as AnyFunction,
      '<one>',
      ['1'],
      '1',
    ],
    [
      'a generator',
      method({
        async *m(one: string) {
          yield one;
        },
      }),
      '<one>',
      ['1'],
      '1',
    ],
    [
      'a computed name',
      method({
        async ['M'.toLowerCase()](one: string) {
          return one;
        },
      }),
      '<one>',
      ['1'],
      '1',
    ],
    [
      'strings and comments that look like parameters',
      new Function('return ({ async m(/* x, */ one = ") , z", /* ) */ two /* c */) {} }).m')() as AnyFunction,
      '<two>',
      ['1', '2'],
      '2',
    ],
    [
      'private members in the body',
      class {
        #x = 1;
        async m(one: string) {
          return one + this.#x;
        }
      }.prototype.m as AnyFunction,
      '<one>',
      ['1'],
      '1',
    ],
    [
      'a call of super in the body',
      class extends Object {
        async m(one: string) {
          return super.toString() + one;
        }
      }.prototype.m as AnyFunction,
      '<one>',
      ['1'],
      '1',
    ],
  ])('are found with %s', (_, fn, template, args, key) => {
    expect(keyOf(template, fn, args)).toBe(key);
  });

  it('are not guessed where another decorator has wrapped the method', () => {
    const wrapped = ((...args: never[]) => args) as AnyFunction;
    expect(() => keyOf('order:<data.id>', wrapped, [{ id: 1 }])).toThrow(
      /no parameter "data".*available: <args>.*@LockKey\('data'\).*destructured property, .*<input\.data\.id>/,
    );
  });

  it('are not guessed for native and bound functions', () => {
    const bound = (async (one: string) => one).bind(null) as AnyFunction;
    expect(() => keyOf('order:<one>', bound, ['1'])).toThrow(/and no parameter name could be read/);
  });

  it('are refused if the value is computed when the method runs', () => {
    const m = method({
      async m(one: string, two = one + 'x') {
        void two;
      },
    });
    expect(() => keyOf('k:<two>', m, ['1', '2'])).toThrow(/computed when the method runs/);
    expect(keyOf('k:<one>', m, ['1'])).toBe('k:1');
  });

  it('can be set with @LockKey, which takes precedence over the source', () => {
    const minified = ((e: string, t: string) => [e, t]) as AnyFunction;
    expect(keyOf('k:<id>', minified, ['1', '2'], { named: [['id', 1]] })).toBe('k:2');
  });

  it.each(['e', 't', '_', '$', 'n'])('are not read from the source if they have one letter, such as %p', (name) => {
    const minified = (({ customer: n }: { customer: string }, e: string, t: string, _: string, $: string) => [
      n,
      e,
      t,
      _,
      $,
    ]) as AnyFunction;
    const args = [{ customer: '0' }, '1', '2', '3', '4'];
    expect(() => keyOf(`k:<${name}>`, minified, args)).toThrow(
      expect.objectContaining({
        code: 'LOCK_KEY',
        message: expect.stringMatching(/one-letter.*minifier.*Mark the parameter with @LockKey/),
      }),
    );
    expect(keyOf(`k:<${name}>`, minified, args, { named: [[name, 1]] })).toBe('k:1');
    expect(keyOf('k:<2>', minified, args)).toBe('k:2');
    expect(keyOf(`k:${name}`, minified, args)).toBe(`k:${name}`);
  });
});

it('does not read a minified parameter that took the name of another one', async () => {
  const { code } = await minify('export class Orders { async pay(customer, order) { return [customer, order]; } }', {
    module: true,
    mangle: true,
    compress: false,
  });
  const { Orders } = (await import(`data:text/javascript,${encodeURIComponent(code)}`)) as {
    Orders: { prototype: { pay: AnyFunction } };
  };
  // The minified name of `customer`, which could have been the name of the order in the source.
  const name = /pay\((\w),/.exec(String(Orders.prototype.pay))?.[1];
  expect(() => keyOf(`order:<${name}>`, Orders.prototype.pay, ['the customer', '7'])).toThrow(/one-letter/);
});

describe('an array pattern', () => {
  const m = method({
    async m([first, , third = 'none', ...rest]: Iterable<unknown> = 'default') {
      return [first, third, rest];
    },
  }) as unknown as (value?: unknown) => Promise<[string, string, string[]]>;
  const closed: string[] = [];
  const endless = {
    *[Symbol.iterator]() {
      try {
        for (let i = 0; ; i += 1) yield `i${i}`;
      } finally {
        closed.push('closed');
      }
    },
  };

  it.each<[string, unknown]>([
    ['an array', ['a', 'b', 'c', 'd', 'e']],
    ['a short array', ['a', 'b']],
    ['a text with characters of two code units', '😀xyz-'],
    ['a set', new Set(['a', 'b', 'c', 'd'])],
    ['its default', undefined],
    [
      'an array that iterates in its own way',
      Object.assign(['x', 'y'], { [Symbol.iterator]: () => ['p', 'q', 'r', 's'].values() }),
    ],
  ])('reads the same element as the method does from %s', async (_, value) => {
    const [first, third, rest] = await m(value);
    const args = value === undefined ? [] : [value];
    expect(keyOf('<first>:<third>', m as never, args)).toBe(`${first}:${third}`);
    if (rest.length > 0) expect(keyOf('<rest.0>', m as never, args)).toBe(rest[0]);
    else expect(() => keyOf('<rest.0>', m as never, args)).toThrow(/<rest.0> is undefined/);
  });

  it('consumes only the items it needs from an infinite iterable, and closes it', () => {
    expect(keyOf('<first>:<third>', m as never, [endless])).toBe('i0:i2');
    expect(closed).toEqual(['closed', 'closed']);
  });

  it('refuses an iterator, which the method must still read, and a value that is not iterable', () => {
    const once = ['a', 'b', 'c'].values();
    expect(() => keyOf('<first>', m as never, [once])).toThrow(
      /Orders\.pay: parameter 0.*only once.*Nothing was locked/,
    );
    expect([...once]).toEqual(['a', 'b', 'c']);
    for (const value of [null, 5, {}])
      expect(() => keyOf('<first>', m as never, [value])).toThrow(/<first> is undefined/);
  });
});

describe('a key function', () => {
  it('returns one or several keys, which are used unchanged', () => {
    expect(
      keysOf(
        (one: string) => `k:${one}`,
        async (one: string) => one,
        ['x:y'],
      ),
    ).toEqual(['k:x:y']);
    expect(
      keysOf(
        (one: string) => [one, 'b'],
        async (one: string) => one,
        ['x'],
      ),
    ).toEqual(['x', 'b']);
  });

  it.each([[[]], [undefined], [''], [['a', '']], [5], [Promise.resolve('a')], [['a', null]]])(
    'is refused when it returns %p',
    (result) => {
      expect(() => keysOf((() => result) as never, async () => undefined, [])).toThrow(
        expect.objectContaining({ code: 'LOCK_KEY' }),
      );
    },
  );
});

describe('lockKey', () => {
  it('produces the same key as the equivalent decorator template', () => {
    const two = method({
      async two(one: string, two: string) {
        void [one, two];
      },
    });
    expect(lockKey`k:${'x:y'}/${'a/b'}`).toBe(keyOf('k:<one>/<two>', two, ['x:y', 'a/b']));
  });

  it('escapes the separator that follows a value, and control characters', () => {
    expect(lockKey`k/${'x/y'}/${'z'}`).not.toBe(lockKey`k/${'x'}/${'y/z'}`);
    expect(lockKey`k:${'\0\n\x7f'}`).toBe('k:%00%0A%7F');
  });

  it('refuses the same input as a template', () => {
    expect(() => lockKey('order:7' as never)).toThrow(/called with 'order:7', but is a tag/);
    expect(() => lockKey`order::${'7'}`).toThrow(/empty segment/);
    expect(() => lockKey`order:${undefined as never}`).toThrow(/value 1 is undefined/);
    expect(() => lockKey`${'1'}${'2'}`).toThrow(/have no separator/);
  });
});

it('advises a function that keeps all keys of a list, if one has the placeholder of another tool', () => {
  const pay = async (orderId: string) => orderId;
  expect(() => keysOf(['order:{orderId}', 'ledger'], pay, ['7'])).toThrow(
    'pass a function that builds the same list of keys with lockKey',
  );
});
