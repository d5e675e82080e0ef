/** Locks: `client.lock("job").do(() => …)`, and keys that one program may have. Such a key is there as long as somebody holds it. */
import { UnknownOutcomeError } from "@quorate/client/internal-api";
import type { CallOptions } from "./calls.ts";
import { EtcdLockFailedError } from "./errors.ts";
import type { KeyView } from "./key-view.ts";
import type { Lease } from "./lease.ts";

const TTL_S = 30;

/**
 * A lock that is taken at once or not at all. Its lease is renewed while it is held. A holder that is paused, or cut off from the
 * store, for longer than the lease lives has lost the lock and may not know: what must not happen twice needs another guard.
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

  /** For how many seconds the lock outlives its holder. Default: 30. */
  ttl(seconds: number): this {
    if (this.#lease !== null) throw new Error("the lock is held, or was; set its ttl before acquire()");
    this.#ttl = seconds;
    return this;
  }

  /** Deadline and signal of the calls. */
  options(options: CallOptions | undefined): this {
    this.#options = options;
    return this;
  }

  /** Takes the lock. Rejects with EtcdLockFailedError if somebody has it. */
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
    // The lease has no keys, so nobody waits for its end.
    lease.revoke().catch(() => {});
    throw new EtcdLockFailedError(`somebody else holds the lock ${this.#key}`);
  }

  /** The id of the lock's lease; null before `acquire()`. */
  async leaseId(): Promise<string | null> {
    return this.#lease === null ? null : this.#lease.grant();
  }

  /** Gives the lock to whoever asks next. */
  async release(): Promise<void> {
    if (this.#lease === null) throw new Error("the lock was not acquired");
    await this.#lease.revoke(this.#options);
  }

  /** Runs `fn` while it holds the lock. Rejects with EtcdLockFailedError, and does not run it, if somebody has the lock. */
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
 * Creates `key` with the lease unless somebody has it. Resolves with the revision that created it, or null if it is somebody else's.
 * A write whose answer was lost is made again, because the key tells by its lease whose it is.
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
