/**
 * One machine's copy of the certificate registry, in memory and on disk.
 *
 * Invariant: `current` includes `stored`, and both only grow.
 *
 * Guarantees, which registry-service.test.ts checks:
 * - A merge takes effect in `current` at once, so a full disk does not delay a revocation.
 * - A replica whose file was lost writes nothing until {@link RegistryReplica.recovered} is called. Otherwise a restart
 *   would take a partial registry for the whole.
 */
import { assert, type Log, throwIfBroken } from "@quorate/platform";
import { Registry, type RegistryParts } from "./registry.ts";
import { digestIn, encodeRegistry } from "./registry-codec.ts";
import type { RegistryStorage } from "./registry-deps.ts";

/** A stored registry as it is served to members or to observers. */
export interface Version {
  readonly registry: Registry;
  readonly encoded: string;
  readonly digest: string;
  /** The encoded changes since earlier versions, by the digests of those. Made on demand. */
  readonly deltas: Map<string, string>;
}

/** The number of versions from which a caller can catch up by a delta. One that is further behind gets everything. */
const HISTORY_MAX = 16;

export class RegistryReplica {
  readonly #storage: RegistryStorage;
  readonly #log: Log;
  readonly #changed: () => void;
  #current = Registry.EMPTY;
  #stored = Registry.EMPTY;
  #loss: string | null = null;
  /** The versions of `#stored`, made on demand. */
  #versions: { forMembers?: Version; forObservers?: Version } = {};
  /** The registries of the latest versions by their digests, oldest first. */
  readonly #history = new Map<string, Registry>();
  readonly #texts = new WeakMap<object, string>();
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
    this.#versions = {};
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

  /** Like {@link served}, but leaves out what the version with this digest had. Null if that version is unknown. */
  encodedSince(digest: string, isForObserver: boolean): string | null {
    const { registry, deltas } = this.served(isForObserver);
    const earlier = this.#history.get(digest);
    if (earlier === undefined) return null;
    if (!deltas.has(digest)) deltas.set(digest, encodeRegistry(registry.since(earlier), this.#texts));
    return deltas.get(digest)!;
  }

  /** Resolves when the last write has ended. No further write begins. */
  async close(): Promise<void> {
    await this.save();
    this.#isClosed = true;
    await this.#writes;
  }

  /** Returns the stored registry as it is sent to a member or an observer. */
  served(isForObserver: boolean): Version {
    const audience = isForObserver ? "forObservers" : "forMembers";
    this.#versions[audience] ??= this.#versionOf(isForObserver ? this.#stored.withoutIssued() : this.#stored);
    return this.#versions[audience];
  }

  #versionOf(registry: Registry): Version {
    const encoded = encodeRegistry(registry, this.#texts);
    const digest = digestIn(encoded);
    this.#history.delete(digest);
    this.#history.set(digest, registry);
    if (this.#history.size > HISTORY_MAX) this.#history.delete(this.#history.keys().next().value!);
    return { registry, encoded, digest, deltas: new Map() };
  }

  async #write(): Promise<boolean> {
    if (this.#loss !== null || this.#isClosed) return false;
    if (!this.isDirty) return true;
    const registry = this.#current;
    assert(registry.shedUntilMs >= this.#stored.shedUntilMs, "a write brings back no credential that was shed");
    assert(registry.rotation !== null || this.#stored.rotation === null, "a write keeps the stored rotations");
    const version = this.#versionOf(registry);
    try {
      await this.#storage.save(version.encoded);
    } catch (error) {
      throwIfBroken(error);
      if (this.#saveProblem === null) this.#log.warn("cannot store the certificate registry; retrying", { error });
      this.#saveProblem = (error as Error).message;
      return false;
    }
    this.#saveProblem = null;
    this.#mustReplace = false;
    this.#stored = registry;
    this.#versions = { forMembers: version };
    this.#changed();
    return true;
  }
}
