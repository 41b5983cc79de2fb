import type { EtcdClient } from './etcd-client.js';

/** The etcd endpoints. All requests use the current one, and move to the next when it fails. */
export class EtcdEndpoints {
  /** Called when the current endpoint changes. */
  onMove: (() => void) | undefined;
  /** The hosts, for messages. */
  readonly address: string;
  readonly #clients = new Map<string, EtcdClient>();
  #index: number;

  private constructor(
    readonly hosts: readonly string[],
    private readonly make: (host: string) => EtcdClient,
    /** Whether the client is the user's. Such a client picks the member, retries by itself, and is never closed. */
    readonly given = false,
  ) {
    this.address = hosts.join(', ');
    // A random start spreads the processes over the members.
    this.#index = Math.floor(Math.random() * hosts.length);
  }

  static own(hosts: readonly string[], make: (host: string) => EtcdClient): EtcdEndpoints {
    return new EtcdEndpoints(hosts, make);
  }

  static given(client: EtcdClient): EtcdEndpoints {
    return new EtcdEndpoints(['the given client'], () => client, true);
  }

  get current(): string {
    return this.hosts[this.#index] as string;
  }

  clientOf(host: string): EtcdClient {
    const client = this.#clients.get(host) ?? this.make(host);
    this.#clients.set(host, client);
    return client;
  }

  /** Moves on to the next endpoint if `host` is still the current one. */
  failed(host: string): void {
    if (host !== this.current || this.hosts.length < 2) return;
    this.#index = (this.#index + 1) % this.hosts.length;
    this.onMove?.();
  }

  /** Closes the store's own clients. The next use creates a new client, which authenticates again. */
  close(hosts = this.hosts): void {
    for (const host of hosts) {
      if (!this.given) this.#clients.get(host)?.close();
      this.#clients.delete(host);
    }
  }
}
