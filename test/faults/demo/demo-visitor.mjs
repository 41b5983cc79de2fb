// Runs each strategy that its parent sends, and kills or pauses an instance in it. It acts within the harness, because
// on a busy machine a click can take longer than the work. It replies with the result, and with its own observations.
import { subscribe } from 'node:diagnostics_channel';
import { readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout } from 'node:timers/promises';

const TABLES = ['purchase', 'shipment', 'unconstrained_shipment', 'job_run', 'account', 'transfer', 'voucher'];

const { openDemo } = await import(
  new URL('../../../tools/demo/dist/tools/demo/src/harness/open-demo.js', import.meta.url)
);
const demo = await openDemo({ quick: true });
const folder = readdirSync(tmpdir()).find((name) => name.startsWith('lock-demo-'));
const db = new DatabaseSync(join(tmpdir(), folder, 'shop.sqlite'), { readOnly: true, timeout: 30_000 });

let onPartnerCall;
subscribe('http.server.request.start', ({ request, response }) => onPartnerCall?.(request, response));

async function visit({ path, action, target = 'holder', subject = 0 }) {
  const [scenario, protection] = path.split('/');
  const before = Object.fromEntries(
    TABLES.map((table) => [table, db.prepare(`SELECT COALESCE(MAX(rowid), 0) AS id FROM ${table}`).get().id]),
  );
  // The fencing token of an account is too large for a number.
  const rowsOf = (table) =>
    db.prepare(`SELECT ${table === 'account' ? 'id, points' : '*'} FROM ${table} WHERE rowid > ?`).all(before[table]);
  const lines = [];
  const logs = [];
  const calls = new Map();
  let victim;
  let done;
  const disturb = (busy) => {
    if (victim !== undefined || action === undefined) return;
    const other = demo.instances.find(({ name, state }) => name !== busy && state === 'running');
    victim = target === 'holder' ? busy : other.name;
    done = demo[action](victim);
  };

  // The partner keeps its caller waiting until the action has hit.
  onPartnerCall = ({ url, headers }, response) => {
    const id = url.slice(1);
    calls.set(id, (calls.get(id) ?? 0) + 1);
    if (victim !== undefined || id !== [...calls.keys()][subject]) return;
    disturb(headers['user-agent']);
    const end = response.end.bind(response);
    response.end = (body) => void Promise.resolve(done).then(() => end(body));
  };
  const showsHolder = /^(flash-sale\/lock|transfer\/(one|together))/.test(path);
  let holder;
  const stop = demo.listen((event) => {
    if (event.type === 'step') lines.push(event.text);
    if (event.type === 'log') logs.push(`${event.instance}: ${event.text}`);
    if (event.type === 'lock') holder = event.holder;
    if (showsHolder && holder) disturb(holder);
    else if (scenario === 'cluster-cron' && event.type !== 'started') {
      const last = rowsOf('job_run').at(-1);
      const isAtWork = last?.instance === holder && last?.ended === null;
      if (protection === 'without-overlapping' ? isAtWork : last && event.type === 'data') disturb(last.instance);
    } else if (!showsHolder && /buyers for|Ann ends with/.test(event.text)) disturb(demo.instances[0].name);
  });
  try {
    const result = await demo.run(scenario, protection);
    await done;
    // Whatever a paused instance still had to write must be in the result.
    for (const { name } of demo.instances) demo.resume(name);
    // The next run would count a tick of this second as its own.
    await setTimeout(1_300 - (Date.now() % 1_000));
    const rows = Object.fromEntries(TABLES.map((table) => [table, rowsOf(table)]));
    return { ...result, victim, lines, logs, rows, calls: [...calls] };
  } finally {
    stop();
    onPartnerCall = undefined;
  }
}

process.on('message', (plan) => {
  void visit(plan)
    .catch((error) => ({ error: error.stack }))
    .then((reply) => process.send(reply));
});
process.once('disconnect', () => void demo.close());
process.send('ready');
