// Runs strategies, and kills or pauses the first holder that the page would show. It reacts within the harness,
// because on a busy machine a click can take longer than the lock is held. Prints each result with its lines.
const [action, ...paths] = process.argv.slice(2);
const { openDemo } = await import(
  new URL('../../../tools/demo/dist/tools/demo/src/harness/open-demo.js', import.meta.url)
);

/** A settlement is at work only once it has read the points, which it does a moment after it has the lock. */
function holderIn({ type, text, key, holder }) {
  if (type === 'step') return /^\S+(?= has read the points)/.exec(text)?.[0];
  return type === 'lock' && !key.startsWith('account:') ? (holder ?? undefined) : undefined;
}

const demo = await openDemo({ quick: true });
let holder;
let lines;
demo.listen((event) => {
  if (event.type === 'step') lines.push(event.text);
  if (event.type === 'step' && event.text.endsWith('has issued a voucher') && holder) demo.resume(holder);
  if (holder !== undefined) return;
  holder = holderIn(event);
  if (holder !== undefined) void demo[action](holder);
});
try {
  const runs = [];
  for (const path of paths) {
    lines = [];
    runs.push({ ...(await demo.run(...path.split('/'))), holder, lines });
  }
  console.log(JSON.stringify(runs));
} finally {
  await demo.close();
}
