/** Try-locks: `client.lock("job").do(() => …)`. A lock is a key that exists while it is held. */
import { UnknownOutcomeError } from "@quorate/client/internal-api";
import type { CallOptions } from "./calls.ts";
import { EtcdLockFailedError } from "./errors.ts";
import type { KeyView } from "./key-view.ts";
import type { Lease } from "./lease.ts";

const TTL_S = 30;

/**
 * A lock whose `acquire` fails instead of waiting. Its lease is renewed while it is held. A holder that is paused or
 * partitioned for longer than the TTL loses the lock and may not notice, so work that must not happen twice needs
 * fencing.
 */
export class Lock {
  readonly #view: KeyView;
  readonly #key: string | Buffer;
  #ttl: number = TTL_S;
  #lease: Lease | null = null;
  #options: CallOptions | undefined;

  /** @internal */
  constructor(view: KeyView, key: string | Buffer) {
    this.#view = view;
    this.#key = key;
  }

  /** Sets the TTL of the lock's lease, in seconds. Default: 30. */
  ttl(seconds: number): this {
    if (this.#lease !== null) throw new Error("the lock is held, or was; set its ttl before acquire()");
    this.#ttl = seconds;
    return this;
  }

  /** Sets the deadline and signal of the calls. */
  options(options: CallOptions | undefined): this {
    this.#options = options;
    return this;
  }

  /** Acquires the lock. Rejects with EtcdLockFailedError if the lock is already held. */
  async acquire(): Promise<this> {
    const lease = this.#view.lease(this.#ttl);
    this.#lease = lease;
    let created: string | null;
    try {
      created = await claim(this.#view, this.#key, Buffer.alloc(0), await lease.grant(), this.#options);
    } catch (error) {
      lease.revoke().catch(() => {});
      throw error;
    }
    if (created !== null) return this;
    // The revocation is not awaited: the lease has no keys, so it blocks no other client.
    lease.revoke().catch(() => {});
    throw new EtcdLockFailedError(`somebody else holds the lock ${this.#key}`);
  }

  /** Returns the ID of the lock's lease; null before `acquire()`. */
  async leaseId(): Promise<string | null> {
    return this.#lease === null ? null : this.#lease.grant();
  }

  /** Releases the lock. */
  async release(): Promise<void> {
    if (this.#lease === null) throw new Error("the lock was not acquired");
    await this.#lease.revoke(this.#options);
  }

  /** Runs `fn` while holding the lock. If the lock is taken, rejects with EtcdLockFailedError without running `fn`. */
  async do<T>(fn: () => T | Promise<T>): Promise<T> {
    await this.acquire();
    let result: T;
    try {
      result = await fn();
    } catch (error) {
      await this.release().catch(() => {});
      throw error;
    }
    await this.release();
    return result;
  }
}

const ATTEMPTS = 5;

/**
 * Creates `key`, attached to the lease, if the key does not exist. Resolves with the key's create revision, or with
 * null if the key is attached to another lease. The write is safe to retry after a lost response, because the key's
 * lease shows who created it.
 */
export async function claim(
  view: KeyView,
  key: string | Buffer,
  value: Buffer,
  lease: string,
  options?: CallOptions,
): Promise<string | null> {
  for (let attempt = 1; ; attempt++) {
    try {
      const { succeeded, header, responses } = await view
        .if(key, "Create", "==", 0)
        .then(view.put(key).value(value).lease(lease))
        .else(view.get(key))
        .options(options)
        .commit();
      if (succeeded) return header.revision;
      const holder = responses[0]!.response_range.kvs[0]!;
      return holder.lease === lease ? holder.create_revision : null;
    } catch (error) {
      if (attempt === ATTEMPTS || !((error as Error).cause instanceof UnknownOutcomeError)) throw error;
    }
  }
}
