import { controlOf, failureOf, MAX_FAILURES, type Control, type Failure } from './control.js';
import type { JobStore, Version } from './job-store.js';

export interface ListedFailure extends Version<Failure> {
  readonly slot: number;
}

/**
 * The pause and the failed ticks of one job. Each failure has a numbered slot, which avoids a scan of the store. A
 * change writes its slot first, and then derives the {@link Control} from all slots.
 */
export class JobControls {
  constructor(private readonly store: JobStore) {}

  async read(): Promise<Control | undefined> {
    return (await this.store.read(controlOf(this.store.jobKey)))?.value;
  }

  async failures(control: Pick<Control, 'slots'> | undefined): Promise<ListedFailure[]> {
    const { store } = this;
    const read = (slot: number) => store.read(failureOf(store.jobKey, slot));
    const found = await Promise.all(Array.from({ length: (control?.slots ?? 0) + 1 }, (_, slot) => read(slot)));
    // Another process may have filled slots, and not yet counted them.
    while (found.at(-1) !== undefined) found.push(await read(found.length));
    return found.flatMap((each, slot) => (each ? { ...each, slot } : [])).sort((a, b) => a.value.tick - b.value.tick);
  }

  async find(tick: number): Promise<ListedFailure | undefined> {
    return (await this.failures(await this.read())).find(({ value }) => value.tick === tick);
  }

  /** Lists further failed ticks. A full list first forgets the expired ones, and then the oldest. */
  async add(failures: readonly Failure[]): Promise<void> {
    let slots = (await this.read())?.slots ?? 0;
    let listed = await this.failures({ slots });
    for (const failure of failures) {
      while (!listed.some(({ value }) => value.tick === failure.tick)) {
        const replaceable = listed.length < MAX_FAILURES ? [] : listed.filter(({ value }) => !value.rerun);
        const old = replaceable.find(({ value }) => value.state === 'expired') ?? replaceable[0];
        const slot = old?.slot ?? firstFreeSlot(listed);
        if (slot === MAX_FAILURES) break;
        slots = Math.max(slots, slot + 1);
        const written = await this.store.replace(failureOf(this.store.jobKey, slot), old, failure);
        listed = written
          ? [...listed.filter((each) => each !== old), { ...written, slot }]
          : await this.failures({ slots });
      }
    }
    await this.#update(slots);
  }

  /** Returns `undefined` if another process has changed the failure first. */
  async change(listed: ListedFailure, change: Partial<Failure>): Promise<ListedFailure | undefined> {
    const { slot, value } = listed;
    const written = await this.store.replace(failureOf(this.store.jobKey, slot), listed, { ...value, ...change });
    await this.#update(slot + 1);
    return written && { ...written, slot };
  }

  async remove(tick: number): Promise<void> {
    for (let listed; (listed = await this.find(tick));)
      await this.store.delete(failureOf(this.store.jobKey, listed.slot), listed);
    await this.recount();
  }

  /** Completes a change whose process has crashed halfway. */
  recount(): Promise<void> {
    return this.#update(0);
  }

  setPaused(since: number | undefined): Promise<void> {
    return this.#update(0, (paused) => (since === undefined ? undefined : (paused ?? since)));
  }

  /** Writes even an unchanged value, so that a concurrent update with stale slots fails. */
  async #update(minSlots: number, pausedAfter = (paused: number | undefined) => paused): Promise<void> {
    const place = controlOf(this.store.jobKey);
    for (;;) {
      const found = await this.store.read(place);
      const listed = await this.failures({ slots: Math.max(minSlots, found?.value.slots ?? 0) });
      const control = {
        paused: pausedAfter(found?.value.paused),
        slots: Math.max(0, ...listed.map(({ slot }) => slot + 1)),
        rerun: listed.some(({ value }) => value.rerun) || undefined,
      };
      if (await this.store.replace(place, found, control)) return;
    }
  }
}

function firstFreeSlot(listed: readonly ListedFailure[]): number {
  const used = new Set(listed.map(({ slot }) => slot));
  let slot = 0;
  while (used.has(slot)) slot += 1;
  return slot;
}
