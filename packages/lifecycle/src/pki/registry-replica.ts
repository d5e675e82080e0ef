/**
 * One machine's copy of the certificate registry, in memory and on disk.
 *
 * Invariants:
 * - `current` includes `stored`, and both only grow. A merge takes effect in `current` at once, so a full disk does not
 *   delay a revocation.
 * - A replica whose file was lost writes nothing until {@link RegistryReplica.recovered} is called. Otherwise a restart
 *   would take a partial registry for the whole.
 */
import { type Log, throwIfBroken } from "@quorate/platform";
import { Registry, type RegistryParts } from "./registry.ts";
import { digestIn, encodeRegistry } from "./registry-codec.ts";
import type { RegistryStorage } from "./registry-deps.ts";

export class RegistryReplica {
  readonly #storage: RegistryStorage;
  readonly #log: Log;
  readonly #changed: () => void;
  #current = Registry.EMPTY;
  #stored = Registry.EMPTY;
  #loss: string | null = null;
  /** The encodings of `#stored`, made on demand. */
  #encoded: { forMembers?: string; forObservers?: string } = {};
  /** Settles when all writes that were begun have ended. */
  #writes: Promise<unknown> = Promise.resolve();
  #isClosed = false;
  #saveProblem: string | null = null;
  /** True if the file must be written even if `#stored` is up to date, because the file is corrupt or missing. */
  #mustReplace = false;

  /** `changed` is called after a merge or a write has changed `current` or `stored`. */
  constructor(storage: RegistryStorage, log: Log, changed: () => void) {
    this.#storage = storage;
    this.#log = log;
    this.#changed = changed;
  }

  get current(): Registry {
    return this.#current;
  }

  get stored(): Registry {
    return this.#stored;
  }

  /** Says why the stored registry is lost; null if it is not. */
  get loss(): string | null {
    return this.#loss;
  }

  /** True while `stored` may lack what the lost file had: until the write that follows {@link recovered} is durable. */
  get isStoredLost(): boolean {
    return this.#loss !== null || this.#mustReplace;
  }

  /** True if {@link save} has something to write, and may do so. */
  get isDirty(): boolean {
    return this.#loss === null && (this.#mustReplace || this.#stored !== this.#current);
  }

  /** The error of the last write, if it failed. */
  get saveProblem(): string | null {
    return this.#saveProblem;
  }

  /** Merges what the storage holds. Call it only before the first {@link save}. */
  load(): void {
    const { registry, spooled, loss } = this.#storage.load();
    this.#loss = loss;
    this.#stored = registry;
    this.#encoded = {};
    this.#current = registry.merge(this.#current).merge(spooled);
  }

  merge(other: RegistryParts): void {
    const merged = this.#current.merge(other);
    if (merged === this.#current) return;
    this.#current = merged;
    this.#changed();
  }

  /** Declares that `current` has everything again that the lost file had. */
  recovered(): void {
    this.#loss = null;
    this.#mustReplace = true;
  }

  /** Resolves with true once everything merged before this call is durable, or with false if it cannot be stored. */
  save(): Promise<boolean> {
    const saved = this.#writes.then(() => this.#write());
    this.#writes = saved;
    return saved;
  }

  /** Returns the stored registry as it is sent to a member or an observer. */
  encoded(isForObserver: boolean): string {
    const audience = isForObserver ? "forObservers" : "forMembers";
    this.#encoded[audience] ??= encodeRegistry(isForObserver ? this.#stored.withoutIssued() : this.#stored);
    return this.#encoded[audience];
  }

  digest(isForObserver: boolean): string {
    return digestIn(this.encoded(isForObserver));
  }

  /** Resolves when the last write has ended. No further write begins. */
  async close(): Promise<void> {
    await this.save();
    this.#isClosed = true;
    await this.#writes;
  }

  async #write(): Promise<boolean> {
    if (this.#loss !== null || this.#isClosed) return false;
    if (!this.isDirty) return true;
    const registry = this.#current;
    const encoded = encodeRegistry(registry);
    try {
      await this.#storage.save(encoded);
    } catch (error) {
      throwIfBroken(error);
      if (this.#saveProblem === null) this.#log.warn("cannot store the certificate registry; retrying", { error });
      this.#saveProblem = (error as Error).message;
      return false;
    }
    this.#saveProblem = null;
    this.#mustReplace = false;
    this.#stored = registry;
    this.#encoded = { forMembers: encoded };
    this.#changed();
    return true;
  }
}
