import { isStaleLogin } from './etcd-errors.js';

/**
 * The auth token for one member, which concurrent calls share.
 *
 * It replaces the login of etcd3, which uses a connection that is never replaced when it goes silent, and logs in again
 * for each call that finds the token expired. Each login costs the server a bcrypt hash.
 */
export class EtcdLogin {
  #token: Promise<string> | undefined;

  /** @param authenticate requests a new token, and must time out by itself */
  constructor(private readonly authenticate: () => Promise<string>) {}

  /** Calls `send` with the token. If etcd refuses that token, the next call logs in again. */
  async use<T>(send: (token: string) => Promise<T>): Promise<T> {
    const token = (this.#token ??= this.#logIn());
    try {
      return await send(await token);
    } catch (error) {
      // A late refusal must not discard the token's successor.
      if (isStaleLogin(error) && this.#token === token) this.#token = undefined;
      throw error;
    }
  }

  #logIn(): Promise<string> {
    return this.authenticate().catch((error: unknown) => {
      this.#token = undefined;
      throw error;
    });
  }
}
