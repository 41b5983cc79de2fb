import type { EtcdCall } from './etcd-driver.js';
import { isStaleLogin } from './etcd-errors.js';
import type { EtcdRpc } from './etcd3-internals.js';

/**
 * After a restart of etcd, all processes log in at once, and each login costs it a bcrypt hash. With the short timeout
 * of a request, none would finish. gRPC's pings detect a silent connection sooner.
 */
const LOGIN_TIMEOUT_MS = 20_000;

export interface EtcdAuth {
  readonly username: string;
  readonly password: string;
}

/**
 * The shared auth token for one member. It replaces the login of etcd3, which keeps a connection that has gone silent,
 * and logs in again for each call that finds the token expired.
 */
export class EtcdLogin {
  #token: string | undefined;
  #loggingIn: Promise<string> | undefined;
  #call: EtcdCall | undefined;

  constructor(
    private readonly rpc: EtcdRpc,
    private readonly auth: EtcdAuth,
  ) {}

  async use<T>(send: (token: string) => Promise<T>): Promise<T> {
    const token = this.#token ?? (await (this.#loggingIn ??= this.#logIn()));
    try {
      return await send(token);
    } catch (error) {
      if (isStaleLogin(error)) this.discard(token);
      throw error;
    }
  }

  /** Forgets a refused token. A late refusal does not affect its successor. */
  discard(token: string | undefined): void {
    if (this.#token === token) this.#token = undefined;
  }

  /** Cancels a login in flight, which would keep the process alive. */
  close(): void {
    this.#call?.cancel();
  }

  async #logIn(): Promise<string> {
    const { username: name, password } = this.auth;
    const options = { deadline: Date.now() + LOGIN_TIMEOUT_MS, started: (call: EtcdCall) => (this.#call = call) };
    try {
      const { token } = await this.rpc.authenticate({ name, password }, options);
      this.#token = token;
      return token;
    } finally {
      this.#loggingIn = this.#call = undefined;
    }
  }
}
