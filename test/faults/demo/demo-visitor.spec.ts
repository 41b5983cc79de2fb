// One kill or pause of each kind. test/nightly/faults/demo-visitor.spec.ts tries them in every strategy.
import { expect, it, jest } from '@jest/globals';
import { TIMEOUT_MS } from './demo-command.js';
import { useVisitor, type Visit } from './demo-visit.js';

jest.setTimeout(TIMEOUT_MS);

const visit = useVisitor();

/** Repeats a visit until it hits the holder, because a stall of the machine can outlast the holder's work. */
async function until(isHit: (visited: Visit) => boolean, plan: Parameters<typeof visit>[0]): Promise<Visit> {
  for (let tries = 1; ; tries += 1) {
    const visited = await visit(plan);
    if (isHit(visited) || tries === 5) return visited;
  }
}

const SLOW_JOB = 'cluster-cron/without-overlapping';

it('a killed run is lost, and not concurrent with the next, and a later run does not mention it', async () => {
  const killed = await until(({ rows }) => rows.job_run.some(({ ended }) => ended === null), {
    path: SLOW_JOB,
    action: 'kill',
  });
  expect(killed).toMatchObject({ figures: { atOnce: 1, lost: 1 }, faults: 1, ok: false });
  expect(killed.problems).toEqual([`a fault occurred despite the protection, after ${killed.victim} was killed`]);
  expect(killed.lines.join()).toContain(`takes over the lock from the killed ${killed.victim}`);
  expect((await visit({ path: SLOW_JOB })).lines.join()).not.toMatch(/takes over|killed/);
});

it('a run that starts beside a paused one is extra', async () => {
  const paused = await until(({ lines }) => lines.some((line) => line.includes('takes over')), {
    path: SLOW_JOB,
    action: 'pause',
  });
  expect(paused).toMatchObject({ figures: { atOnce: 2, lost: 0 }, ok: false });
  expect(paused.figures['extra']).toBeGreaterThan(0);
});

it.each([
  ['in the burst', 0, { checks: 1, later: 0 }],
  ['of a later order', 1, { checks: 0, later: 1 }],
])('the address check %s that a killed holder leaves to its successor is extra', async (_, subject, figures) => {
  const killed = await visit({ path: 'payment-callback/all-layers', action: 'kill', subject });
  expect(killed).toMatchObject({ figures, faults: 1, ok: false });
});

it('counts the late voucher of a holder that the visitor never resumes', async () => {
  const { victim, lines, ...result } = await visit({ path: 'settlement/renewed', action: 'pause' });
  expect(result).toMatchObject({ figures: { atOnce: 2, vouchers: 2 }, faults: 1 });
  expect(lines).toContain(`The pause of ${victim} has reached its limit of 10 s`);
});

it('a killed holder makes no late write, and its run does not pass', async () => {
  const { victim, lines, ...result } = await visit({ path: 'settlement/fenced', action: 'kill' });
  expect(result).toMatchObject({ figures: { refused: 0, vouchers: 1 }, faults: 0, ok: false });
  expect(lines.findLast((line) => line.startsWith(`${victim} `))).toBe(`${victim} is killed`);
});

it('a kill of the holder in a sale hits it, or says that it has missed', async () => {
  const isHit = ({ victim, lines }: Visit): boolean => {
    const outcomes = [`${victim} holds the lock`, `The kill misses the holder: ${victim} no longer holds the lock`];
    expect(lines.filter((line) => outcomes.includes(line))).toHaveLength(1);
    return lines.includes(outcomes[0]!);
  };
  const { victim, lines } = await until(isHit, { path: 'flash-sale/lock', action: 'kill' });
  expect(lines.join()).toContain(`takes over the lock from the killed ${victim}`);
});
