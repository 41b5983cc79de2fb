/** The sizes of a request and of its result. */
export const PAYLOAD_KB = [1, 10];

/** Creates an order whose JSON has about that size. */
export const payloadOf = (kB) => ({
  lines: Array.from({ length: 10 * kB }, (_, index) => ({
    sku: `sku-${100_000 + index}`,
    title: 'A mug of stoneware, blue, 350 ml',
    quantity: 2,
    price: 12.5,
    gift: false,
  })),
});
