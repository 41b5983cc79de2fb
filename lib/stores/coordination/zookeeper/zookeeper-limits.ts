import { unlessGone } from './zookeeper-errors.js';
import { isEntryValue, type EntryName } from './zookeeper-names.js';
import type { ZookeeperRequests } from './zookeeper-requests.js';

const MAX_REMEMBERED_OWNERS = 10_000;

/** Confirms the holder limits in entry names: an entry whose value is not understood is exclusive. */
export class EntryLimits {
  /** By owner. Without it, each of a key's holders would read the values of all the others. */
  readonly #isUnderstood = new Map<string, Promise<boolean>>();

  constructor(private readonly requests: ZookeeperRequests) {}

  /** Saves the read of an entry that this process writes. */
  trust(owner: string): void {
    this.#remember(owner, Promise.resolve(true));
  }

  confirm(parent: string, entries: readonly EntryName[]): Promise<EntryName[]> {
    return Promise.all(
      entries.map(async (entry) =>
        entry.limit === 1 || (await this.#check(parent, entry)) ? entry : { ...entry, limit: 1 },
      ),
    );
  }

  #check(parent: string, { name, owner }: EntryName): Promise<boolean> {
    const known = this.#isUnderstood.get(owner);
    if (known) return known;
    const read = unlessGone(this.requests.data(`${parent}/${name}`)).then((node) => !node || isEntryValue(node.data));
    read.catch(() => this.#isUnderstood.delete(owner));
    this.#remember(owner, read);
    return read;
  }

  #remember(owner: string, isUnderstood: Promise<boolean>): void {
    if (this.#isUnderstood.size >= MAX_REMEMBERED_OWNERS) this.#isUnderstood.clear();
    this.#isUnderstood.set(owner, isUnderstood);
  }
}
